package incremental

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/testing/testkit"
)

// elsewhere is a place on another host: nobody knows there since when a file has its name.
type elsewhere struct {
	backend.Dir
	opened *atomic.Int64
}

func (e elsewhere) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	e.opened.Add(1)
	return e.Dir.Open(ctx, name)
}

// begunAnew makes a repository with a chain of now, and one in a directory of quarantine, both with the same blob.
func begunAnew(t *testing.T) (w *blobWorld, dir string, old []repository.Increment) {
	w = newBlobWorld(t)
	w.commit(5001)
	w.backup(w.blobs, full)
	old = incrementsOf(t, w.repo)
	dir = repository.QuarantineDir(time.Now())
	for _, from := range repository.HistoryDirs() {
		entries, err := w.repo.List(t.Context(), from)
		if from != "journal" && from != "pruned" && from != "names" {
			require.NoError(t, err)
		}
		for _, e := range entries {
			if name := filepath.Join(from, e.Name()); from != "" || repository.StampOf(name) != "" {
				require.NoError(t, w.repo.Rename(t.Context(), name, filepath.Join(dir, name)))
			}
		}
	}
	w.commit(5002)
	w.backup(w.blobs, full)
	return w, dir, old
}

// prunedAfter prunes files in quarantine that are 90 days old, so many days from now.
func (w *world) prunedAfter(place backend.Place, local backend.Dir, days int) (retention.Result, error) {
	return retention.Prune(w.t.Context(), place, retention.Options{Local: local, Quarantine: retention.Age{Days: 90},
		Now: func() time.Time { return time.Now().AddDate(0, 0, days) }})
}

func TestADirectoryInQuarantineHasAnAge(t *testing.T) {
	for name, isLocal := range map[string]bool{"here": true, "on another host": false} {
		t.Run(name, func(t *testing.T) {
			w, dir, old := begunAnew(t)
			place, local := backend.Place(elsewhere{w.repo, new(atomic.Int64)}), backend.Dir("")
			if isLocal {
				place, local = w.repo, w.repo
			}
			_, err := w.prunedAfter(place, local, 89)
			require.NoError(t, err)
			require.FileExists(t, w.repo.Path(dir+"/"+old[0].File))
			res, err := w.prunedAfter(place, local, 91)
			require.NoError(t, err)
			require.Positive(t, res.Expired)
			require.NoDirExists(t, w.repo.Path(dir))
			w.verifies()
		})
	}
}

func TestADirectoryInQuarantineStaysWhileItMayBeOfUse(t *testing.T) {
	for name, change := range map[string]func(w *blobWorld, dir string) error{
		"it is all that there is": func(w *blobWorld, dir string) error {
			for _, inc := range incrementsOf(w.t, w.repo) {
				names := []string{inc.File, string(inc.Stamp) + layout.DatExt, inc.Entry.Name.Path()}
				if err := w.repo.Remove(w.t.Context(), names...); err != nil {
					return err
				}
			}
			return nil
		},
		"the clock was wrong": func(w *blobWorld, dir string) error {
			return os.Rename(w.repo.Path(dir), w.repo.Path(repository.QuarantineDir(time.Now().AddDate(-9, 0, 0))))
		},
		"somebody has put a directory there": func(w *blobWorld, dir string) error {
			return os.Mkdir(w.repo.Path(dir+"/mine"), 0o755)
		},
		"somebody has put a file there": func(w *blobWorld, dir string) error {
			return os.WriteFile(w.repo.Path(dir+"/notes.txt"), nil, 0o644)
		},
		"somebody has put a file to the drills": func(w *blobWorld, dir string) error {
			require.NoError(w.t, repository.WriteDrill(w.t.Context(), backend.Dir(w.repo.Path(dir)),
				repository.Drill{Started: time.Now()}))
			return os.WriteFile(w.repo.Path(dir+"/drills/notes.txt"), nil, 0o644)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, dir, _ := begunAnew(t)
			require.NoError(t, change(w, dir))
			days := 91
			if name == "the clock was wrong" {
				days = 0
			}
			before := snapshot(t, w.repo)
			_, err := w.prunedAfter(w.repo, w.repo, days)
			require.NoError(t, err)
			require.Equal(t, before, snapshot(t, w.repo))
		})
	}
}

// It may die at any point. The next run removes the rest, although the directory has changed since.
func TestAPruneThatDiesInADirectoryOfQuarantineIsContinued(t *testing.T) {
	w, dir, _ := begunAnew(t)
	for nth := 1; ; nth += testkit.Size(2, 1) {
		n, died := nth, false
		dies(func(string) bool { n--; died = died || n == 0; return n == 0 }, func(ctx context.Context) {
			_, err := retention.Prune(ctx, w.repo, retention.Options{Local: w.repo,
				Quarantine: retention.Age{Days: 90}, Now: func() time.Time { return time.Now().AddDate(0, 0, 91) }})
			require.NoError(t, err)
		})
		w.verifies()
		if !died {
			break
		}
	}
	require.NoDirExists(t, w.repo.Path(dir))
}

func TestTheBlobsOfADirectoryInQuarantineStay(t *testing.T) {
	w, _, _ := begunAnew(t)
	blobs, err := filepath.Glob(w.repo.Path("blobs/*/*"))
	require.NoError(t, err)
	w.commit(5001)
	require.NoError(t, w.g.Pack(w.g.LastTID())) // Data.fs no longer names the first blob
	w.backup(w.blobs, full)
	res, err := w.keepLast(1)
	require.NoError(t, err)
	require.Positive(t, removed(res)[0])
	_, err = w.orphans()
	require.NoError(t, err)
	require.FileExists(t, blobs[0])
}

// A prune each day costs one listing of a target where nothing is old.
func TestTheNamesAloneShowThatNothingIsOld(t *testing.T) {
	w := newWorld(t)
	for range 2 {
		w.grow(1)
		w.backup(full)
		w.grow(1)
		w.backup()
	}
	place := elsewhere{w.repo, new(atomic.Int64)}
	for _, c := range []struct {
		name  string
		keep  retention.Keep
		cut   bool
		isOld bool
	}{
		{"the last of the older chain", retention.Keep{Last: 3}, false, false},
		{"the same, and nothing is behind it", retention.Keep{Last: 3}, true, false},
		{"none of it", retention.Keep{Last: 2}, false, true},
		{"the first of it", retention.Keep{Yearly: 9}, false, false},
		{"the first of it, and the rest may go", retention.Keep{Yearly: 9}, true, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := retention.Options{Keep: c.keep, CutChains: c.cut, DryRun: true}
			res, err := retention.Prune(t.Context(), place, o)
			require.NoError(t, err)
			require.Equal(t, c.isOld, removed(res)[0] > 0)
			place.opened.Store(0)
			o.Brief = true
			_, err = retention.Prune(t.Context(), place, o)
			require.NoError(t, err)
			require.Equal(t, c.isOld, place.opened.Load() > 0)
		})
	}
}

func TestADirectoryInQuarantineStaysWhileItIsRead(t *testing.T) {
	w, dir, old := begunAnew(t)
	lease := repository.NewLease(t.Context(), backend.Dir(w.repo.Path(dir)), old...)
	defer lease.Release()
	lease.Renew(t.Context())
	_, err := w.prunedAfter(w.repo, w.repo, 91)
	require.NoError(t, err)
	require.FileExists(t, w.repo.Path(dir+"/"+old[0].File))
	lease.Release()
	_, err = w.prunedAfter(w.repo, w.repo, 91)
	require.NoError(t, err)
	require.NoDirExists(t, w.repo.Path(dir))
}
