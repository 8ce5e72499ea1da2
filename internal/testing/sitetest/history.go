package sitetest

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// History lives through a year with three episodes, and perhaps an ordinary event and a setback. The seed determines
// the events, but not the order of a command's goroutines.
func (p Product) History(t *testing.T, seed uint64) {
	h := history{p.newSite(t), rand.New(rand.NewPCG(seed, 0))}
	h.simulate(t, beginning, func() {
		if h.IntN(3) == 0 {
			h.note("the bucket denies deletions")
			h.policy = denyPruning
		}
		if p.Uneven {
			h.longer = pick(h, directory, bucket)
			h.note("%s retains more", h.longer)
		}
		if h.install(); p.Patches.any() {
			h.note("patches: %+v", p.Patches)
			h.work(true)
		}
		h.randomWork()
		first := h.between(10*day, 170*day)
		second := h.between(max(first, 170*day), first+180*day)
		// The ordinary event and the setback have numbers of their own, so they do not change the episodes of a seed.
		other := history{h.site, rand.New(rand.NewPCG(seed, 1))}
		eventful := other.IntN(3)
		third := history{h.site, rand.New(rand.NewPCG(seed, 2))}
		setBack := third.IntN(3)
		for i, at := range []time.Duration{first, second, 365 * day} {
			h.quietUntil(beginning.Add(at))
			h.episode()
			if p.Eventful && i == eventful {
				other.meet(pick(other, pick(other, ordinaries, ordinaries, absences)...))
				other.meterDay(func() { other.work(false) })
			}
			if p.Eventful && i == setBack {
				third.meet(pick(third, setbacks...))
			}
		}
		if h.IntN(4) == 0 {
			h.cleanUp()
		}
		h.requireRecovery(pick(h, h.stores()...))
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

// quietUntil lets the time to the next episode pass. No expired chain may outlast it.
func (h history) quietUntil(end time.Time) {
	h.note("a quiet time")
	if h.pass(max(time.Until(end), 0)); h.surplus() != nil {
		h.calm()
	}
}

// episode leads from one healthy state to the next.
func (h history) episode() {
	h.randomWork()
	var injuries []injury
	switch h.IntN(8) {
	case 0:
		h.changeRoles()
	case 1:
		h.outage(bucket, func() {
			h.randomWork()
			h.changeRoles()
		})
	case 2:
		injuries = h.randomInjury(h.needs(bucket))
		h.changeRoles()
	}
	for range pick(h, 0, 1, 1, 2, 3) {
		files := h.needs(pick(h, append(h.copies(), h.stores()...)...))
		if h.Patches.any() && h.IntN(2) == 0 {
			files = slices.DeleteFunc(h.needs(directory, bucket), func(n need) bool {
				return !h.Patches.in(n.where) || !strings.HasSuffix(n.name, "fsz")
			})
		}
		if injuries != nil && h.IntN(2) == 0 {
			files = h.sources(injuries[0].need, h.copies()...)
		}
		for _, i := range h.randomInjury(files) {
			isHealed := func(earlier injury) bool { return earlier.path() == i.path() }
			injuries = append(slices.DeleteFunc(injuries, isHealed), i)
		}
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
	h.catchUp()
}

// catchUp leaves two calm days to a site on which a copy is missing a retained recovery point.
func (h history) catchUp() {
	if len(h.owed()) > 0 {
		h.calmDown()
	}
}

// cleanUp removes the oldest chain from a copy behind the product's back, if another copy can give it. In a bucket
// that denies deletions, that chain may have expired: then its removal is the work of the lifecycle rule.
func (h history) cleanUp() {
	h.pass(day)
	var injuries []injury
	where := pick(h, h.stores()...)
	files := h.oldestChain(where)
	if !slices.ContainsFunc(files, func(n need) bool { return len(h.sources(n, h.stores()...)) < 2 }) {
		expired := h.expired(where)
		for _, n := range files {
			injuries = append(injuries, h.injure(n, removed, 0))
		}
		for _, end := range expired {
			h.endClaims(func(c claim) bool {
				return c.where == where && c.Content != nil && c.Content.Full == end.Content.Full && h.isGone(c)
			})
		}
	}
	h.settle(injuries...)
}

// randomWork leaves a harmed Data.fs alone: the model cannot tell what ZODB would make of it.
func (h history) randomWork() {
	if h.harmOf(need{where: h.master + live, name: "Data.fs", plain: h.db.bytes()}) == "" {
		h.work(h.IntN(3) == 0 || h.Patches.any() && h.IntN(2) == 0, h.randomBlobs()...)
	}
}

func (h history) randomBlobs() []uint64 {
	return pick(h, nil, []uint64{1}, []uint64{2}, []uint64{1, 3})
}

func (h history) changeRoles() { h.changeRolesAfter(h.randomBlobs) }

func (h history) changeRolesAfter(blobs func() []uint64) {
	if h.IntN(2) == 0 {
		h.commit(blobs()...) // that no backup has
	}
	pick(h, h.failover, h.handover)()
}

// randomInjury harms one of the files, if any is whole.
func (h history) randomInjury(files []need) []injury {
	if files = slices.DeleteFunc(files, func(n need) bool { return h.harmOf(n) != "" }); len(files) == 0 {
		return nil
	}
	n := pick(h, files...)
	return []injury{h.injure(n, pick(h, h.harmsOf(n)...), h.Float64())}
}
