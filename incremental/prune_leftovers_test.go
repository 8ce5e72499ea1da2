package incremental

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

// orphans prunes nothing but orphans, three days from now.
func (w *world) orphans() (retention.Result, error) {
	return w.keepLast(0, func(o *retention.Options) {
		o.Orphans = true
		o.Now = func() time.Time { return time.Now().AddDate(0, 0, 3) }
	})
}

// threeChains makes three chains of three increments, each with a blob.
func threeChains(t *testing.T) (w *blobWorld, incs []repository.Increment) {
	w = newBlobWorld(t)
	for range 3 {
		w.commit(5001)
		w.backup(w.blobs, full)
		for range 2 {
			w.commit(5001)
			w.backup(w.blobs)
		}
	}
	return w, incrementsOf(t, w.repo)
}

// Others have removed a file by its age: find -mtime, say.
func TestWhatOthersLeaveOfAChainGoesOnRequest(t *testing.T) {
	for name, c := range map[string]struct{ lost, left, stay int }{
		"the oldest full": {0, 3, 6},
		"another full":    {3, 3, 6},
		"a delta":         {4, 2, 7},
	} {
		t.Run(name, func(t *testing.T) {
			w, incs := threeChains(t)
			lost := incs[c.lost]
			require.NoError(t, os.Remove(w.repo.Path(lost.File)))
			require.NoError(t, os.RemoveAll(w.repo.Path(string(lost.Stamp)+layout.DatExt)))
			_, err := verify.Repository(t.Context(), w.repo, verify.Options{})
			require.ErrorIs(t, err, fault.Gap)
			require.Contains(t, fault.Next(err), "zodbrepl prune -r "+string(w.repo)+" --orphans")

			_, err = w.keepLast(9 - c.lost)
			require.NoError(t, err)
			require.FileExists(t, w.repo.Path(incs[c.lost+1].File), "the file may come back")

			res, err := w.orphans()
			require.NoError(t, err)
			require.Equal(t, c.left, res.Chains[len(res.Chains)-1].Removed)
			verified, err := verify.Repository(t.Context(), w.repo, verify.Options{})
			require.NoError(t, err)
			require.Empty(t, verified.Warnings)
			w.commit(5002)
			require.Equal(t, "delta", w.backup(w.blobs).Action)
		})
	}
}

func TestWhatOthersLeaveOfAChainGoesWhenItHasExpired(t *testing.T) {
	for _, lost := range []int{0, 1, 3, 5} {
		w, incs := threeChains(t)
		require.NoError(t, os.Remove(w.repo.Path(incs[lost].File)))
		_, err := w.keepLast(3)
		require.NoError(t, err)
		require.Len(t, incrementsOf(t, w.repo), 3, lost)
		verified, err := verify.Repository(t.Context(), w.repo, verify.Options{})
		require.NoError(t, err)
		require.Empty(t, verified.Warnings)
	}
}

// The newest chain may have lost a part, too: repozo -k removes all others, also those that the log names. The advice
// then helps in its order.
func TestWhatOthersLeaveOfTheNewestChainGoesAfterABackup(t *testing.T) {
	for name, lose := range map[string]func(*blobWorld, []repository.Increment){
		"the full":  func(w *blobWorld, incs []repository.Increment) { w.remove(incs[6]) },
		"a delta":   func(w *blobWorld, incs []repository.Increment) { w.remove(incs[7]) },
		"the last":  func(w *blobWorld, incs []repository.Increment) { w.remove(incs[8]) },
		"all of it": func(w *blobWorld, incs []repository.Increment) { w.remove(incs...) },
	} {
		t.Run(name, func(t *testing.T) {
			w, incs := threeChains(t)
			lose(w, incs)
			_, err := w.orphans()
			require.ErrorIs(t, err, fault.Gap)
			require.Contains(t, fault.Next(err), "if the file was removed on purpose, back up, then remove the rest")
			w.backup(w.blobs)
			_, err = w.orphans()
			require.NoError(t, err)
			_, err = verify.Repository(t.Context(), w.repo, verify.Options{})
			require.NoError(t, err)
		})
	}
}

func (w *blobWorld) remove(incs ...repository.Increment) {
	for _, inc := range incs {
		require.NoError(w.t, os.Remove(w.repo.Path(inc.File)))
	}
}

func TestOrphansStayWhileTheyMayBeOfUse(t *testing.T) {
	for name, change := range map[string]func(w *blobWorld, full, delta repository.Increment) error{
		"the file has another name": func(w *blobWorld, full, _ repository.Increment) error {
			return os.Rename(w.repo.Path(full.File), w.repo.Path(full.File+".away"))
		},
		"it was uncompressed": func(w *blobWorld, full, _ repository.Increment) error {
			return os.Rename(w.repo.Path(full.File), w.repo.Path(string(full.Stamp)+layout.FullExt))
		},
		"it is a link to another disk": func(w *blobWorld, full, _ repository.Increment) error {
			away := filepath.Join(w.t.TempDir(), "full")
			if err := os.Rename(w.repo.Path(full.File), away); err != nil {
				return err
			}
			return os.Symlink(away, w.repo.Path(full.File))
		},
		"a standby has the part that is missing": func(w *blobWorld, full, delta repository.Increment) error {
			status := repository.StandbyStatus{Node: uuid.NewString(), Host: "bms3", Data: "/srv/Data.fs", Epoch: 1,
				Lineage: full.Entry.Lineage, Role: "standby", Boundary: delta.Boundary(), Condition: "current"}
			if err := os.Remove(w.repo.Path(full.File)); err != nil {
				return err
			}
			return repository.WriteStandbyStatus(w.t.Context(), w.repo, status)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, incs := threeChains(t)
			require.NoError(t, change(w, incs[3], incs[4]))
			before := snapshot(t, w.repo)
			res, err := w.orphans()
			require.NoError(t, err)
			require.Len(t, res.Chains[len(res.Chains)-1].Reasons, 1)
			require.Equal(t, before, snapshot(t, w.repo))
			_, err = w.keepLast(1)
			require.NoError(t, err)
			require.FileExists(t, w.repo.Path(incs[5].File))
		})
	}
}

func TestNoOrphanGoesWhenTheLogCannotBeReadWhole(t *testing.T) {
	w, incs := threeChains(t)
	require.NoError(t, os.Remove(w.repo.Path(incs[0].File)))
	require.NoError(t, os.Truncate(w.repo.Path(incs[4].Entry.Name.Path()), 9))
	before := snapshot(t, w.repo)
	_, err := w.orphans()
	require.ErrorIs(t, err, fault.Corrupt)
	require.Equal(t, before, snapshot(t, w.repo))
}

// A log whose entry is gone no longer names the increment, which can still be recovered.
func TestNoBlobGoesThatAListWithoutAnEntryHas(t *testing.T) {
	w, incs := threeChains(t)
	for _, inc := range incs[3:6] {
		require.NoError(t, os.Remove(w.repo.Path(inc.Entry.Name.Path())))
	}
	before := names(t, w.repo, layout.BlobsExt)
	blobs, err := filepath.Glob(w.repo.Path("blobs/*/*"))
	require.NoError(t, err)
	_, err = w.orphans()
	require.NoError(t, err)
	require.Subset(t, before, names(t, w.repo, layout.BlobsExt))
	for _, inc := range incs[3:6] {
		require.FileExists(t, w.repo.Path(inc.File))
	}
	for _, path := range blobs[3:6] {
		require.FileExists(t, path)
	}
}

func TestBlobsThatNoListNamesGo(t *testing.T) {
	w, incs := threeChains(t)
	newest := incs[8].Entry.Data.LastTID
	write := func(name string) string {
		path := w.repo.Path(name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(t, os.WriteFile(path, []byte("x"), 0o644))
		return path
	}
	gone := write(blob.Store.Path(7, newest-1))
	onItsWay := write(blob.Store.Path(7, newest+1))
	_, err := w.keepLast(0, func(o *retention.Options) { o.Orphans = true })
	require.NoError(t, err)
	require.FileExists(t, gone, "it is young")
	_, err = w.orphans()
	require.NoError(t, err)
	require.NoFileExists(t, gone)
	require.FileExists(t, onItsWay)
	w.listed()
}

func TestFilesInQuarantineHaveAnAge(t *testing.T) {
	w, incs := threeChains(t)
	_, err := repository.Quarantine(t.Context(), w.repo, incs[8].File)
	require.NoError(t, err)
	w.commit(5001)
	w.backup(w.blobs, full)
	odd := w.repo.Path(blob.Store.Path(5001, 1) + durable.QuarantineSuffix)
	require.NoError(t, os.WriteFile(odd, nil, 0o644))
	after := func(days int) retention.Result {
		res, err := w.keepLast(0, func(o *retention.Options) {
			o.Quarantine = retention.Age{Days: 90}
			o.Now = func() time.Time { return time.Now().AddDate(0, 0, days) }
		})
		require.NoError(t, err)
		return res
	}
	require.Zero(t, after(89).Expired)
	require.FileExists(t, odd)
	require.Equal(t, 2, after(91).Expired)
	require.NoFileExists(t, odd)
	require.Empty(t, names(t, w.repo, durable.QuarantineSuffix))
}

// repozo's index of an increment goes with it.
func TestAPruneRemovesTheIndexes(t *testing.T) {
	w, incs := threeChains(t)
	for _, inc := range incs {
		require.NoError(t, os.WriteFile(w.repo.Path(string(inc.Stamp)+layout.IndexExt), nil, 0o644))
	}
	_, err := w.keepLast(1)
	require.NoError(t, err)
	left := names(t, w.repo, layout.IndexExt)
	require.Len(t, left, 3)
	require.Equal(t, incs[6].Stamp, repository.StampOf(left[0]))
	require.Equal(t, history.Full, incs[6].Kind)
}

// A clock that was wrong once must not cost the history: all later stamps are in the future, too.
func TestAMomentInTheFutureRemovesNoOther(t *testing.T) {
	w := newWorld(t)
	start := time.Now().AddDate(0, 0, -10)
	for day := range 10 {
		w.now = start.AddDate(0, 0, day)
		if day == 5 {
			w.now = start.AddDate(10, 0, 0)
		}
		w.grow(1)
		w.backup(full)
	}
	res, err := w.keepLast(0, func(o *retention.Options) { o.Keep = retention.Keep{Within: retention.Age{Days: 30}} })
	require.NoError(t, err)
	require.Equal(t, make([]int, 10), removed(res))
	_, err = w.keepLast(0, func(o *retention.Options) { o.Keep = retention.Keep{Daily: 7} })
	require.NoError(t, err)
	require.GreaterOrEqual(t, len(moments(t, w.repo)), 7)
}

func TestPruneRemovesWhatAKilledCreationLeaves(t *testing.T) {
	w, _ := threeChains(t)
	var dead []string
	for _, dir := range []string{layout.NamesDir, layout.DrillsDir, layout.FindingsDir, layout.PrunedDir,
		layout.StandbyDir} {
		dead = append(dead, w.repo.Path(backend.Creation{Name: dir + "/a"}.TempName()))
		require.NoError(t, os.MkdirAll(w.repo.Path(dir), 0o755))
	}
	// A standby is replacing its status.
	running := w.repo.Path(layout.StandbyDir + "/" + uuid.NewString() + durable.TempSuffix)
	for _, path := range append(dead, running) {
		require.NoError(t, os.WriteFile(path, []byte("{"), 0o644))
	}
	_, err := w.keepLast(100, func(o *retention.Options) { o.DryRun = true })
	require.NoError(t, err)
	for _, path := range dead {
		require.FileExists(t, path)
	}
	_, err = w.keepLast(100)
	require.NoError(t, err)
	for _, path := range dead {
		require.NoFileExists(t, path)
	}
	require.FileExists(t, running)
}
