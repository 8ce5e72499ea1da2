package sitetest

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// History lives through a year. The seed determines the events, but not the order of a command's goroutines.
func (p Product) History(t *testing.T, seed uint64) {
	h := history{p.newSite(t), rand.New(rand.NewPCG(seed, 0))}
	h.simulate(t, beginning, func() {
		if h.IntN(3) == 0 {
			h.note("the bucket denies deletions")
			h.policy = denyPruning
		}
		h.install()
		for time.Since(beginning) < 365*day && !h.t.Failed() {
			h.pass(h.between(20*day, 110*day))
			h.drillWithKey()
			h.episode()
		}
		for _, where := range h.stores() {
			h.requireRecovery(where)
		}
	})
}

type history struct {
	*site
	*rand.Rand
}

func pick[T any](h history, among ...T) T { return among[h.IntN(len(among))] }

func (h history) between(least, most time.Duration) time.Duration {
	return (least + time.Duration(h.Int64N(int64(most-least)))).Truncate(time.Minute)
}

// episode leads from one healthy state to the next.
func (h history) episode() {
	h.randomWork()
	switch h.IntN(6) {
	case 0:
		h.changeRoles()
	case 1:
		h.outage(bucket, func() {
			h.randomWork()
			h.changeRoles()
		})
	}
	var injuries []injury
	for range pick(h, 0, 1, 1, 2, 3) {
		injuries = append(injuries, h.randomInjury(injuries)...)
	}
	switch h.IntN(4) {
	case 0:
		h.outage(pick(h, directory, bucket, h.standby), func() {
			h.randomWork()
			h.pass(pick(h, time.Hour, 2*day, 50*day))
		})
	case 1:
		h.randomWork()
	}
	h.settle(injuries...)
}

// randomWork leaves a harmed Data.fs alone: the model cannot tell what ZODB would make of it.
func (h history) randomWork() {
	if h.harmOf(need{where: h.master + live, name: "Data.fs", plain: h.db.bytes()}) == "" {
		h.work(h.IntN(3) == 0, h.randomBlobs()...)
	}
}

func (h history) randomBlobs() []uint64 {
	return pick(h, nil, []uint64{1}, []uint64{2}, []uint64{1, 3})
}

func (h history) changeRoles() {
	if h.IntN(2) == 0 {
		h.commit(h.randomBlobs()...) // that no backup has
	}
	pick(h, h.failover, h.handover)()
}

// randomInjury prefers the other copies of a file that is harmed already.
func (h history) randomInjury(earlier []injury) []injury {
	files := h.needs(pick(h, append(h.copies(), h.stores()...)...))
	if earlier != nil && h.IntN(2) == 0 {
		files = h.sources(earlier[0].need, h.copies()...)
	}
	if files = slices.DeleteFunc(files, func(n need) bool { return h.harmOf(n) != "" }); len(files) == 0 {
		return nil
	}
	n := pick(h, files...)
	return []injury{h.injure(n, pick(h, h.harmsOf(n)...), h.Float64())}
}
