package incremental

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
)

// prune prunes with options that rt draws. It dies at the nth point, if that is not 0, and is repeated then.
func (w *world) prune(rt *rapid.T, nth int) {
	o := retention.Options{Local: w.repo, CutChains: rapid.Bool().Draw(rt, "cut"),
		Keep: retention.Keep{Last: rapid.IntRange(1, 4).Draw(rt, "last"),
			Hourly: rapid.IntRange(0, 3).Draw(rt, "hourly")}}
	ctx := context.Background()
	before := moments(w.t, w.repo)
	plan := o
	plan.DryRun = true
	files := snapshot(w.t, w.repo)
	planned, err := retention.Prune(ctx, w.repo, plan)
	require.NoError(w.t, err)
	require.Equal(w.t, files, snapshot(w.t, w.repo), "a dry run changes nothing")
	whole := nth == 0
	if !whole {
		dies(func(string) bool { nth--; return nth == 0 }, func(ctx context.Context) {
			_, err := retention.Prune(ctx, w.repo, o)
			require.NoError(w.t, err)
		})
		if len(before) > 0 {
			w.verifies()
		}
	}
	res, err := retention.Prune(ctx, w.repo, o)
	require.NoError(w.t, err)
	if whole {
		require.Equal(w.t, planned.Chains, res.Chains)
		require.Equal(w.t, planned.Freed, res.Freed)
	}
	after := moments(w.t, w.repo)
	require.Subset(w.t, before, after)
	if last := min(o.Keep.Last, len(before)); last > 0 {
		require.Subset(w.t, after, before[len(before)-last:], "the last ones can be recovered")
	}
	removed := 0
	for _, c := range planned.Chains {
		removed += c.Removed
	}
	require.Equal(w.t, len(before)-removed, len(after))
	again, err := retention.Prune(ctx, w.repo, o)
	require.NoError(w.t, err)
	require.Zero(w.t, again.Freed, "nothing is left over")
}

// moments returns the increments of all chains, oldest first.
func moments(t testing.TB, dir backend.Dir) (files []string) {
	t.Helper()
	l, err := repository.List(t.Context(), dir)
	require.NoError(t, err)
	for _, c := range l.Chains {
		for _, inc := range c.Increments {
			files = append(files, inc.File)
		}
	}
	return files
}

// keepLast keeps so many moments, and whole chains.
func (w *world) keepLast(n int, change ...func(*retention.Options)) (retention.Result, error) {
	o := retention.Options{Local: w.repo, Keep: retention.Keep{Last: n}}
	for _, c := range change {
		c(&o)
	}
	return retention.Prune(w.t.Context(), w.repo, o)
}

func TestAPruneRemovesTheBlobsThatNoOtherListHas(t *testing.T) {
	w := newBlobWorld(t)
	gone := w.commit(5001)
	shared := w.commit(5002)
	w.backup(w.blobs)
	w.commit(5003)
	require.NoError(t, w.g.Pack(w.g.LastTID()))
	w.commit(5001)
	w.backup(w.blobs)
	w.commit(5001)
	require.NoError(t, w.g.Pack(w.g.LastTID()))
	w.backup(w.blobs)
	stored := func(id blob.ID) bool {
		_, err := os.Stat(w.repo.Path(blob.Store.Path(id.OID, id.TID)))
		return err == nil
	}
	require.True(t, stored(blob.ID{OID: 5001, TID: gone}))
	res, err := w.keepLast(1)
	require.NoError(t, err)
	require.NotZero(t, res.Blobs)
	require.False(t, stored(blob.ID{OID: 5001, TID: gone}))
	require.True(t, stored(blob.ID{OID: 5002, TID: shared}))
	w.listed()
	verified, err := verify.Repository(t.Context(), w.repo, verify.Options{})
	require.NoError(t, err)
	require.Empty(t, verified.Warnings, "no blob is left that no list has")
	left, err := filepath.Glob(w.repo.Path("*.blobs"))
	require.NoError(t, err)
	require.Len(t, left, 1)
	w.commit(5009)
	w.backup(w.blobs)
	w.verifies()
}

func TestAPruneLeavesWhatAStandbyNeeds(t *testing.T) {
	w := newWorld(t)
	var incs []BackupResult
	for range 3 {
		w.grow(1)
		incs = append(incs, w.backup(full))
		w.grow(1)
		incs = append(incs, w.backup())
	}
	behind := repository.StandbyStatus{Node: uuid.NewString(), Host: "bms3", Data: "/srv/Data.fs",
		Lineage: incs[0].Lineage, Epoch: 1, Role: "standby", Boundary: incs[2].Boundary, Condition: "current"}
	require.NoError(t, repository.WriteStandbyStatus(t.Context(), w.repo, behind))
	res, err := w.keepLast(1)
	require.NoError(t, err)
	require.Equal(t, []int{2, 0, 0}, removed(res))
	require.Equal(t, []string{"standby bms3"}, res.Chains[1].Reasons)

	// What is not known counts as needed.
	status := w.repo.Path(layout.StandbyDir + "/" + behind.Node)
	require.NoError(t, os.WriteFile(status, []byte("{"), 0o644))
	_, err = w.keepLast(1)
	require.ErrorContains(t, err, "cannot read the positions of the standbys")
	res, err = w.keepLast(1, func(o *retention.Options) { o.IgnoreStandbys = true })
	require.NoError(t, err)
	require.Equal(t, []int{2, 0}, removed(res))
	w.whole()
}

func removed(res retention.Result) (n []int) {
	for _, c := range res.Chains {
		n = append(n, c.Removed)
	}
	return n
}

// The older chains may be the last that are good.
func TestNothingIsPrunedWhenTheNewestChainHasAFault(t *testing.T) {
	for name, damage := range map[string]func(w *blobWorld, newest repository.Increment){
		"data": func(w *blobWorld, inc repository.Increment) { flip(t, w.repo.Path(inc.File)) },
		"gone": func(w *blobWorld, inc repository.Increment) { require.NoError(t, os.Remove(w.repo.Path(inc.File))) },
		"list": func(w *blobWorld, inc repository.Increment) { flip(t, w.repo.Path(inc.Entry.Data.Blobs.File)) },
		"blobs": func(w *blobWorld, inc repository.Increment) {
			require.NoError(t,
				os.RemoveAll(w.repo.Path("blobs/89")))
		}, "entry": func(w *blobWorld, inc repository.Increment) {
			require.NoError(t, os.Truncate(w.repo.Path(inc.Entry.Name.Path()), 9))
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newBlobWorld(t)
			for range 3 {
				w.commit(5001)
				w.backup(w.blobs, full)
			}
			damage(w, slices.Clone(incrementsOf(t, w.repo))[2])
			before := snapshot(t, w.repo)
			_, err := w.keepLast(1)
			require.Error(t, err)
			require.Contains(t, fault.Kept(err), "nothing was removed")
			require.Equal(t, before, snapshot(t, w.repo))
		})
	}
}

// flip changes a byte in the middle of a file.
func flip(t testing.TB, path string) {
	t.Helper()
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	b[len(b)/2] ^= 1
	require.NoError(t, os.Chmod(path, 0o644))
	require.NoError(t, os.WriteFile(path, b, 0o644))
}

func TestAPruneNeedsAWordOfWhatToKeep(t *testing.T) {
	w := newWorld(t)
	w.grow(1)
	w.backup()
	_, err := w.keepLast(0)
	require.ErrorIs(t, err, fault.Usage)
	require.Len(t, moments(t, w.repo), 1)
}

// A chain that repozo made has no lists: which blobs it names is not known, so none goes.
func TestAPruneRemovesNoBlobWhileAChainOfRepozoStays(t *testing.T) {
	w := newBlobWorld(t)
	old := blob.ID{OID: 5001, TID: w.commit(5001)}
	w.backup(full)
	w.now = w.now.AddDate(0, 1, 0)
	w.commit(5002)
	w.backup(full)
	w.byRepozo()
	w.commit(5002)
	w.backup(w.blobs) // it continues the newer chain, and has the blobs of both
	w.commit(5001)
	require.NoError(t, w.g.Pack(w.g.LastTID()))
	w.backup(w.blobs, full)

	res, err := w.keepLast(0, func(o *retention.Options) { o.Keep = retention.Keep{Monthly: 2} })
	require.NoError(t, err)
	require.Len(t, res.Chains, 3)
	require.Zero(t, res.Chains[0].Removed)
	require.NotZero(t, res.Chains[1].Removed)
	require.FileExists(t, w.repo.Path(blob.Store.Path(old.OID, old.TID)))
}

// No entry tells the size of what repozo made.
func TestAPruneCountsTheBytesOfChainsOfRepozo(t *testing.T) {
	w := newWorld(t)
	for range 2 {
		w.grow(1)
		w.backup(full)
	}
	file := incrementsOf(t, w.repo)[0].File
	w.byRepozo()
	w.grow(1)
	w.backup()
	fi, err := os.Stat(w.repo.Path(file))
	require.NoError(t, err)
	l, err := repository.List(t.Context(), w.repo)
	require.NoError(t, err)
	require.Equal(t, fi.Size(), l.Chains[0].Increments[0].StoredSize)
	res, err := w.keepLast(1, func(o *retention.Options) { o.DryRun = true })
	require.NoError(t, err)
	require.Equal(t, fi.Size(), res.Freed)
	require.Equal(t, fi.Size(), res.Chains[0].Stored)
}

// The check of a large chain takes longer than the time between two backups.
func TestBackupsContinueWhileAPruneReadsTheNewestChain(t *testing.T) {
	w := newWorld(t)
	for range 2 {
		w.grow(1)
		w.backup(full)
	}
	backups := 0
	res, err := w.keepLast(1, func(o *retention.Options) {
		o.Progress = func(int64, int64) {
			if backups++; backups == 1 {
				w.grow(1)
				require.Equal(t, "delta", w.backup().Action)
			}
		}
	})
	require.NoError(t, err)
	require.NotZero(t, backups)
	require.Equal(t, []int{1, 0}, removed(res))
	require.Equal(t, 2, res.Chains[1].Increments)
	w.whole()
}

func TestAPruneProvesAChainThatAppearsMeanwhile(t *testing.T) {
	w := newWorld(t)
	for range 2 {
		w.grow(1)
		w.backup(full)
	}
	_, err := w.keepLast(1, func(o *retention.Options) {
		o.Progress = func(int64, int64) {
			if len(moments(t, w.repo)) == 2 {
				w.grow(1)
				flip(t, w.repo.Path(w.backup(full).File))
			}
		}
	})
	require.ErrorContains(t, err, "the newest chain failed verification")
	require.Len(t, moments(t, w.repo), 3)
}

func TestAPruneProvesTheFullBackupThatTakesOverFromAnExpiredChain(t *testing.T) {
	for damaged, isNeeded := range []bool{false, false, true, false} {
		w := newWorld(t)
		var fulls []string
		for range 5 {
			w.grow(1)
			fulls = append(fulls, w.backup(full).File)
		}
		flip(t, w.repo.Path(fulls[damaged]))
		_, err := w.keepLast(3)
		if isNeeded {
			require.ErrorIs(t, err, fault.Corrupt)
			require.ErrorContains(t, err, fulls[damaged])
			require.Len(t, moments(t, w.repo), 5)
			_, err = w.keepLast(3, func(o *retention.Options) { o.IgnoreDamage = true })
		}
		require.NoError(t, err, damaged)
		require.Len(t, moments(t, w.repo), 3)
	}
}

// fullDisk has no room for names until a hint has gone, and none for bytes until an increment has.
type fullDisk struct {
	backend.Dir
	names, bytes *atomic.Bool
}

func (d fullDisk) Create(ctx context.Context, name string, content []byte) error {
	if !d.names.Load() || len(content) > 0 {
		return syscall.ENOSPC
	}
	return d.Dir.Create(ctx, name, content)
}

func (d fullDisk) Put(ctx context.Context, name string, from io.ReaderAt, size int64, p backend.Progress) (int64,
	error) {
	if !d.bytes.Load() {
		return 0, syscall.ENOSPC
	}
	return d.Dir.Put(ctx, name, from, size, p)
}

func (d fullDisk) Remove(ctx context.Context, names ...string) error {
	d.names.Store(true)
	if repository.StampOf(names[0]) != "" {
		d.bytes.Store(true)
	}
	return d.Dir.Remove(ctx, names...)
}

func TestAPruneNeedsNoRoom(t *testing.T) {
	w := newWorld(t)
	for range 2 {
		w.grow(1)
		w.backup(full)
		for range 3 {
			w.grow(1)
			w.backup()
		}
	}
	place := fullDisk{w.repo, new(atomic.Bool), new(atomic.Bool)}
	o := retention.Options{Local: w.repo, Keep: retention.Keep{Last: 7}, CutChains: true}
	_, err := retention.Prune(t.Context(), place, o)
	require.NoError(t, err, "all are kept")
	o.Keep.Last = 1
	_, err = retention.Prune(t.Context(), place, o)
	require.NoError(t, err)
	require.Len(t, moments(t, w.repo), 4)
	w.whole()
}

func TestAFullOfAClockThatWasAheadIsFollowedByOne(t *testing.T) {
	w := newWorld(t)
	policy := every(FullPolicy{Every: retention.Age{Days: 5}})
	now := w.now
	w.grow(1)
	w.now = now.AddDate(1, 0, 0)
	w.backup(policy, full)
	w.now = now.Add(time.Hour)
	w.grow(1)
	res := w.backup(policy)
	require.Contains(t, res.Due.Reason, "clock was ahead")
}
