package incremental

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
)

// nightly is a repository that gets a full backup and a prune each night.
type nightly struct {
	*world
	clock time.Time
	keep  retention.Keep
	made  []string
}

func newNightly(t *testing.T, keep retention.Keep) *nightly {
	return &nightly{world: newWorld(t), clock: time.Date(2026, 3, 1, 3, 0, 0, 0, time.Local), keep: keep}
}

// nights lets n nights pass, with a clock that is wrong by some years.
func (w *nightly) nights(n, years int) {
	for range n {
		w.clock = w.clock.AddDate(0, 0, 1)
		now := w.clock.AddDate(years, 0, 0)
		w.grow(1)
		w.made = append(w.made, w.backup(full, at(now)).File)
		_, err := retention.Prune(w.t.Context(), w.repo, retention.Options{Local: w.repo, Keep: w.keep, Brief: true,
			Now: func() time.Time { return now }})
		require.NoError(w.t, err)
		require.Subset(w.t, moments(w.t, w.repo), w.made[max(0, len(w.made)-3):], "night %d", len(w.made))
	}
}

func TestRetentionGoesOnAfterAWrongClock(t *testing.T) {
	for name, keep := range map[string]retention.Keep{
		"within": {Within: retention.Age{Days: 3}}, "daily": {Daily: 3},
	} {
		for clock, c := range map[string]struct{ before, years int }{
			"ahead": {4, 5}, "ahead at the first backup": {0, 5}, "behind": {4, -20},
		} {
			t.Run(name+", "+clock, func(t *testing.T) {
				w := newNightly(t, keep)
				w.nights(c.before, 0)
				w.nights(1, c.years)
				w.nights(6, 0)
				require.Equal(t, w.made[len(w.made)-3:], moments(t, w.repo))
			})
		}
	}
}

func TestPruneShowsWhenAChainWasMadeAfterAClockWasAhead(t *testing.T) {
	w := newNightly(t, retention.Keep{Last: 3})
	w.nights(1, 5)
	w.nights(1, 0)
	res, err := w.keepLast(3, func(o *retention.Options) { o.Now = func() time.Time { return w.clock } })
	require.NoError(t, err)
	require.True(t, w.clock.Equal(res.Chains[1].Last), res.Chains[1].Last)
}

func threeChainsOfRepozo(t *testing.T) (*world, []repository.Increment) {
	w := newWorld(t)
	for range 3 {
		w.grow(1)
		w.backup(full)
		w.grow(1)
		w.backup()
	}
	incs := incrementsOf(t, w.repo)
	w.byRepozo()
	return w, incs
}

func TestOfTheChainsOfRepozoOnlyTheLastIsTheNewest(t *testing.T) {
	w, _ := threeChainsOfRepozo(t)
	res, err := w.keepLast(1)
	require.NoError(t, err)
	require.Equal(t, []int{2, 2, 0}, removed(res))
}

func TestNothingIsPrunedWhenTheNewestFullOfRepozoIsLost(t *testing.T) {
	w, incs := threeChainsOfRepozo(t)
	require.NoError(t, os.Remove(w.repo.Path(incs[4].File)))
	_, err := w.keepLast(1)
	require.ErrorContains(t, err, "the newest chain cannot be used")
	require.Len(t, moments(t, w.repo), 4)
}

// repozo would append a delta that is left over to the chain before it.
func TestAnEmptyDeltaOfRepozoGoesWithItsChain(t *testing.T) {
	w, incs := threeChainsOfRepozo(t)
	stamp := incs[1].Stamp.Next(time.Time{})
	empty := repository.DatLine{File: string(stamp) + ".deltafs", Start: incs[1].End, End: incs[1].End,
		MD5: "d41d8cd98f00b204e9800998ecf8427e"}
	writeFile(t, w.repo.Path(empty.File), "")
	writeFile(t, w.repo.Path(string(stamp)+".index"), "")
	writeFile(t, w.repo.Path(string(incs[0].Stamp)+".dat"),
		string(repository.Dat{incs[0].DatLine(), incs[1].DatLine(), empty}.Bytes()))
	_, err := w.keepLast(1)
	require.NoError(t, err)
	require.NoFileExists(t, w.repo.Path(empty.File))
	require.NoFileExists(t, w.repo.Path(string(stamp)+".index"))
}
