package incremental

import (
	"context"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/testing/testkit"
)

// pruned is a repository that is about to be pruned, and what must stay of it.
type pruned struct {
	*world
	moments []repository.Increment // that can be recovered, the oldest first
	newest  int                    // index of the first of the newest chain
	keep    retention.Keep
}

// mustStay returns the files of the moments that the words keep by their stamps, in the meaning of restic.
func (p *pruned) mustStay() (files []string) {
	stay := func(n int) { files = append(files, p.moments[n].File) }
	last := len(p.moments) - 1
	at := func(n int) time.Time { return p.moments[n].Stamp.Time().Local() }
	for n := max(0, len(p.moments)-p.keep.Last); n <= last; n++ {
		stay(n)
	}
	for layout, periods := range map[string]int{"2006-01-02": p.keep.Daily, "2006-01": p.keep.Monthly,
		"2006": p.keep.Yearly} {
		for n := last; n >= 0 && periods > 0; n-- {
			if n == last || at(n).Format(layout) != at(n+1).Format(layout) {
				stay(n)
				periods--
			}
		}
	}
	for n := range p.moments {
		if p.keep.Within != (retention.Age{}) && at(n).After(p.keep.Within.Before(at(last))) {
			stay(n)
		}
	}
	for _, inc := range p.moments[p.newest:] {
		files = append(files, inc.File)
	}
	return files
}

// Any repository, with clocks that jump, standbys that are behind, and damage: what must stay can be recovered, also
// after a prune that has died anywhere.
func TestAPruneKeepsWhatItMust(t *testing.T) {
	removedSome, refused := 0, 0
	testkit.Check(t, 25, func(rt *rapid.T) {
		dir, err := os.MkdirTemp(t.TempDir(), "")
		require.NoError(t, err)
		p := &pruned{world: newWorldIn(t, dir)}
		defer p.g.Close()
		clock := p.now
		for range rapid.IntRange(4, 9).Draw(rt, "backups") {
			hours := rapid.SampledFrom([]int{1, 1, 20, 24, 24 * 31, -48}).Draw(rt, "hours")
			clock = clock.Add(time.Duration(hours) * time.Hour)
			p.grow(1)
			change := []func(*BackupOptions){at(clock)}
			if rapid.IntRange(0, 2).Draw(rt, "full") > 0 {
				change = append(change, full)
			}
			_, err := p.try(change...)
			require.NoError(t, err)
		}
		all := incrementsOf(t, p.repo)
		for p.newest = len(all) - 1; all[p.newest].Start > 0; p.newest-- {
		}
		lost := rapid.SampledFrom([]int{-1, -1, -1, -1, 0, len(all) - 1}).Draw(rt, "damaged")
		if lost >= 0 {
			flip(t, p.repo.Path(all[lost].File))
		}
		p.moments = all
		needed := len(all)
		if rapid.IntRange(0, 2).Draw(rt, "a standby") == 0 {
			needed = rapid.IntRange(0, len(all)-1).Draw(rt, "has applied") + 1
			status := repository.StandbyStatus{Node: uuid.NewString(), Host: "bms3", Data: "/srv/Data.fs", Epoch: 1,
				Lineage: all[0].Entry.Lineage, Role: "standby", Boundary: all[needed-1].Boundary(),
				Condition: "current"}
			require.NoError(t, repository.WriteStandbyStatus(t.Context(), p.repo, status))
		}
		word := func(name string) int { return rapid.SampledFrom([]int{0, 0, 0, 1, 2}).Draw(rt, name) }
		p.keep = retention.Keep{Last: 1 + word("last"), Daily: word("daily"), Monthly: word("monthly"),
			Yearly: word("yearly"), Within: retention.Age{Days: 10 * word("within")}}
		o := retention.Options{Keep: p.keep, CutChains: rapid.Bool().Draw(rt, "cut"),
			Now: func() time.Time { return clock }}
		place := backend.Place(elsewhere{p.repo, new(atomic.Int64)})
		if rapid.Bool().Draw(rt, "here") {
			place, o.Local = p.repo, p.repo
		}

		check := func() {
			after := moments(t, p.repo)
			require.Subset(t, after, p.mustStay())
			for _, inc := range all[needed:] {
				require.Contains(t, after, inc.File, "the standby has not applied it")
			}
			testkit.RequireSame(t, p.committed(), lastChain(t, p.repo))
		}
		before := moments(t, p.repo)
		if lost >= p.newest { // the older chains may be the last that are good
			if _, err = retention.Prune(t.Context(), place, o); err != nil {
				refused++
			}
			require.Equal(t, before, moments(t, p.repo))
			return
		}
		nth := rapid.IntRange(0, 12).Draw(rt, "point")
		dies(func(string) bool { nth--; return nth == 0 }, func(ctx context.Context) {
			brief := o
			brief.Brief = true
			_, err := retention.Prune(ctx, place, brief)
			require.NoError(t, err)
		})
		check()
		_, err = retention.Prune(t.Context(), place, o)
		require.NoError(t, err)
		check()
		left := moments(t, p.repo)
		if len(left) < len(before) {
			removedSome++
		}
		if lost < 0 || !slices.Contains(left, all[lost].File) {
			p.verifies()
		}
		p.grow(1)
		_, err = p.try(at(clock.Add(time.Hour)))
		require.NoError(t, err)
		testkit.RequireSame(t, p.committed(), lastChain(t, p.repo))
	})
	if !testing.Short() || testkit.Seed(t) == 1 { // the five short cases of another seed may all remove nothing
		require.Positive(t, removedSome)
	}
	t.Logf("%d prunes removed something, %d were refused", removedSome, refused)
}
