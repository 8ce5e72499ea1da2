package incremental

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
)

func TestTimesOfDay(t *testing.T) {
	at := func(text string) time.Time {
		at, err := time.Parse("15:04", text)
		require.NoError(t, err)
		return at
	}
	for text, c := range map[string]struct{ in, out []string }{
		"02:00-05:00": {[]string{"02:00", "04:59"}, []string{"01:59", "05:00", "23:00"}},
		"22:30-04:00": {[]string{"22:30", "00:00", "03:59"}, []string{"22:29", "04:00", "12:00"}},
	} {
		d, err := ParseTimeOfDay(text)
		require.NoError(t, err)
		for _, in := range c.in {
			require.True(t, d.has(at(in)), "%s %s", text, in)
		}
		for _, out := range c.out {
			require.False(t, d.has(at(out)), "%s %s", text, out)
		}
	}
	require.True(t, TimeOfDay{}.has(at("12:00")))
	for _, wrong := range []string{"", "02:00", "02:00-24:00", "02:60-03:00", "02:00-02:00", "02:00-05:00x",
		"-2:00-05:00"} {
		_, err := ParseTimeOfDay(wrong)
		require.ErrorIs(t, err, fault.Usage, wrong)
	}
}

// every returns options with a policy.
func every(p FullPolicy) func(*BackupOptions) { return func(o *BackupOptions) { o.Policy = p } }

// backupAndFull makes a backup and then, as the command does, the full that it asks for.
func (w *world) backupAndFull(policy func(*BackupOptions)) BackupResult {
	w.t.Helper()
	res, err := w.try(policy)
	require.NoError(w.t, err)
	if res.Due == (DueFull{}) {
		return res
	}
	require.NotEqual(w.t, "full", res.Action)
	res, err = w.try(policy, func(o *BackupOptions) { o.Due = res.Due })
	require.NoError(w.t, err)
	require.Equal(w.t, "full", res.Action)
	require.Zero(w.t, res.Due)
	return res
}

func TestAChainThatIsOldEnoughIsFollowedByAFull(t *testing.T) {
	w := newWorld(t)
	w.now = time.Date(2024, 5, 6, 2, 0, 5, 0, time.Local)
	w.grow(1)
	policy := every(FullPolicy{Every: retention.Age{Days: 30}})
	run := func(day int) BackupResult {
		w.now = time.Date(2024, 5, 6+day, 2, 0, 2, 0, time.Local)
		return w.backupAndFull(policy)
	}
	require.Equal(t, "full", run(0).Action)
	require.Equal(t, "none", run(40).Action, "a chain without a delta")
	w.grow(1)
	res := run(41)
	require.Equal(t, "full", res.Action)
	require.Equal(t, "30d have passed since the full backup of 2024-05-06", res.Reason)
	require.False(t, res.Unasked)
	incs := incrementsOf(t, w.repo)
	require.Len(t, incs, 3, "the delta came first")
	require.Equal(t, res.Reason, incs[2].Entry.Data.Reason)
	w.grow(1)
	require.Equal(t, "delta", run(70).Action)
	require.Equal(t, "full", run(71).Action, "nothing was committed since, and it is the 30th day")
	require.Equal(t, "none", run(71).Action)
	w.whole()
}

func TestDeltasThatTakeMoreThanTheFullAreFollowedByOne(t *testing.T) {
	w := newWorld(t)
	w.growBy(6_000)
	policy := every(FullPolicy{Above: 100})
	var actions []string
	for range 6 {
		w.growBy(4_000)
		actions = append(actions, w.backupAndFull(policy).Action)
	}
	require.Equal(t, []string{"full", "delta", "delta", "full", "delta", "delta"}, actions)
	require.Equal(t, "the deltas since the last full backup take more than 100 % of its size",
		incrementsOf(t, w.repo)[4].Entry.Data.Reason)
	w.whole()
}

func TestAFullWaitsForItsTimeOfDayForTwoDays(t *testing.T) {
	w := newWorld(t)
	w.grow(1)
	w.backup()
	w.grow(1)
	night, err := ParseTimeOfDay("02:00-05:00")
	require.NoError(t, err)
	policy := every(FullPolicy{Every: retention.Age{Days: 1}, At: night})
	run := func(day, hour int) string {
		w.now = time.Date(2024, 6, day, hour, 0, 0, 0, time.Local)
		return w.backupAndFull(policy).Action
	}
	require.Equal(t, "delta", run(1, 12))
	require.Equal(t, "none", run(2, 1))
	require.Equal(t, "full", run(2, 2))
	w.grow(1)
	require.Equal(t, "delta", run(4, 12))
	require.Equal(t, "none", run(5, 12))
	require.Equal(t, "none", run(6, 11))
	require.Equal(t, "full", run(6, 12))
}

// Where a full cannot be made, the transactions are backed up all the same, and not every run tries it.
func TestADueFullThatFailsCostsNoBackup(t *testing.T) {
	w := newWorld(t)
	w.growBy(2 * repository.EndHashSpan)
	w.backup()
	fails := through(func(r filestorage.Reader) filestorage.Reader { return unreadableStart{r} })
	policy := every(FullPolicy{Every: retention.Age{Hours: 1}})
	for hour := range 13 {
		w.grow(1)
		w.now = w.now.Add(time.Hour)
		res, err := w.tryIn(fails, policy)
		require.NoError(t, err)
		require.Equal(t, "delta", res.Action)
		require.Equal(t, hour == 0 || hour == 12, res.Due != (DueFull{}))
		if res.Due != (DueFull{}) {
			_, err := w.tryIn(fails, policy, func(o *BackupOptions) { o.Due = res.Due })
			require.ErrorIs(t, err, os.ErrDeadlineExceeded)
		}
	}
	require.Len(t, incrementsOf(t, w.repo), 14)
	w.whole()
}

// Another run may have made the full in the meantime.
func TestAFullThatWasDueIsMadeOnce(t *testing.T) {
	w := newWorld(t)
	w.grow(1)
	w.backup()
	w.grow(1)
	w.now = w.now.Add(time.Hour)
	res := w.backup(every(FullPolicy{Every: retention.Age{Hours: 1}}))
	due := func(o *BackupOptions) { o.Due = res.Due }
	require.Equal(t, "full", w.backup(due).Action)
	require.Equal(t, "none", w.backup(due).Action)
}

// unreadableStart is a Data.fs whose first transaction cannot be read any more: a delta does not need it.
type unreadableStart struct{ filestorage.Reader }

func (r unreadableStart) ReadAt(b []byte, at int64) (int, error) {
	if at < 100 && len(b) > 100 {
		return 0, os.ErrDeadlineExceeded
	}
	return r.Reader.ReadAt(b, at)
}

func TestAPolicyForFullsReadsOnlyWhatIsNew(t *testing.T) {
	w := newWorld(t)
	w.growBy(4 * repository.EndHashSpan)
	for range 20 {
		w.grow(1)
		w.backup()
	}
	policy := every(FullPolicy{Every: retention.Age{Years: 1}, Above: 10_000})
	w.backup(policy) // it reads the chain, once
	for range 3 {
		for _, action := range []string{"delta", "none"} {
			var costs [2]int
			for i, change := range []func(*BackupOptions){every(FullPolicy{}), policy} {
				if action == "delta" {
					w.grow(1)
				}
				costs[i] = len(opened(t, w.repo, func() { require.Equal(t, action, w.backup(change).Action) }))
			}
			require.LessOrEqual(t, costs[1], costs[0]+1, "one entry was made without the policy")
		}
	}
}
