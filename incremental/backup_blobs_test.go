package incremental

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/testing/testkit"
)

// blobWorld is a world with a blob directory.
type blobWorld struct {
	*world
	dir  string
	want map[blob.ID]string // the content of every blob so far
}

func newBlobWorld(t testing.TB) *blobWorld { return blobsOfWorld(newWorld(t)) }

func blobsOfWorld(of *world) *blobWorld {
	w := &blobWorld{world: of, want: make(map[blob.ID]string)}
	w.dir = filepath.Join(filepath.Dir(w.data), "blobs")
	require.NoError(w.t, filestorage.MakeBlobDir(w.dir, filestorage.Bushy))
	return w
}

// commit commits a revision of blobs, as ZODB does: first the files, then the transaction.
func (w *blobWorld) commit(oids ...filestorage.OID) (tid filestorage.TID) {
	w.t.Helper()
	w.now = w.now.Add(1e9)
	var records []fixtures.Record
	data := []byte("\x80\x03cZODB.blob\nBlob\nq\x00.\x80\x03N.")
	for _, oid := range oids {
		records = append(records, fixtures.Record{OID: oid, Data: data})
	}
	tid, err := w.g.Commit("jörg", "a file", records...)
	require.NoError(w.t, err)
	for _, oid := range oids {
		w.write(blob.ID{OID: oid, TID: tid})
	}
	return tid
}

// write writes the file of a blob.
func (w *blobWorld) write(id blob.ID) {
	w.t.Helper()
	w.want[id] = fmt.Sprint("content of ", id)
	path := w.file(id)
	require.NoError(w.t, os.MkdirAll(filepath.Dir(path), 0o755))
	writeFile(w.t, path, w.want[id])
}

func (w *blobWorld) file(id blob.ID) string {
	return filepath.Join(w.dir, filestorage.Bushy.Path(id.OID, id.TID))
}

func (w *blobWorld) blobs(o *BackupOptions) { o.Blobs.Directory = w.dir }

// listed returns the state of every blob that the repository lists, and checks those that it has.
func (w *blobWorld) listed() map[blob.ID]blob.State {
	w.t.Helper()
	states := make(map[blob.ID]blob.State)
	for b, err := range repository.AllBlobs(w.t.Context(), w.repo, incrementsOf(w.t, w.repo)) {
		require.NoError(w.t, err)
		if states[b.ID] = b.State; b.State == blob.Stored {
			got, err := os.ReadFile(w.repo.Path(blob.Store.Path(b.OID, b.TID)))
			require.NoError(w.t, err)
			require.Equal(w.t, w.want[b.ID], string(got))
			require.NoError(w.t, blob.Check(w.t.Context(), blob.In(w.repo), b))
		}
	}
	return states
}

// complete checks that the repository has every blob, and no list that is not published.
func (w *blobWorld) complete() {
	w.t.Helper()
	states := w.listed()
	for id := range w.want {
		require.Contains(w.t, states, id)
		require.Equal(w.t, blob.Stored, states[id], id)
	}
	left, err := filepath.Glob(w.repo.Path("hints/*.tmp"))
	require.NoError(w.t, err)
	require.Empty(w.t, left)
	w.verifies()
	repozoKnowsAll(w.t, w.repo)
}

func TestABackupHasTheBlobsThatItsTransactionsName(t *testing.T) {
	w := newBlobWorld(t)
	w.grow(2)
	w.commit(5, 6, 1<<40)
	res := w.backup(w.blobs)
	require.EqualValues(t, 3, res.Blobs)
	w.complete()
	w.commit(6)
	w.commit(6, 7)
	res = w.backup(w.blobs)
	require.Equal(t, "delta", res.Action)
	require.EqualValues(t, 3, res.Blobs, "those of its own transactions")
	w.complete()
	w.grow(1)
	require.Zero(t, w.backup(w.blobs).Blobs)
}

func TestABlobIsReadOnce(t *testing.T) {
	w := newBlobWorld(t)
	w.commit(5, 6)
	w.backup(w.blobs)
	w.commit(7)
	w.backup(w.blobs)
	require.NoError(t, os.RemoveAll(w.dir))
	require.NoError(t, filestorage.MakeBlobDir(w.dir, filestorage.Bushy))
	res := w.backup(full, w.blobs)
	require.EqualValues(t, 3, res.Blobs)
	w.complete()
}

func TestAMissingBlobIsAnErrorAndNothingIsPublished(t *testing.T) {
	w := newBlobWorld(t)
	w.commit(5)
	w.backup(w.blobs)
	tid := w.commit(6, 7, 8)
	id := blob.ID{OID: 7, TID: tid}
	require.NoError(t, os.Remove(w.file(id)))
	_, err := w.try(w.blobs)
	require.ErrorIs(t, err, fault.Corrupt)
	for _, part := range []string{w.dir, "is missing 1 blob", id.OID.String(), tid.String(), "jörg",
		tid.Time().Format("2006-01-02T15:04:05")} {
		require.ErrorContains(t, err, part)
	}
	require.Contains(t, fault.Next(err), "--skip-missing-blobs")
	require.Len(t, incrementsOf(t, w.repo), 1)

	// Even without the other files: they are in the repository already.
	require.NoError(t, os.RemoveAll(w.dir))
	require.NoError(t, filestorage.MakeBlobDir(w.dir, filestorage.Bushy))
	w.backup(w.blobs, func(o *BackupOptions) { o.Blobs.SkipMissing = true })
	require.Equal(t, map[blob.ID]blob.State{{OID: 6, TID: tid}: blob.Stored, id: blob.Missing,
		{OID: 8, TID: tid}: blob.Stored}, w.statesOf(tid))
}

func TestABlobThatCannotBeReadIsBlamedOnItsDirectory(t *testing.T) {
	for _, c := range []struct {
		name   string
		fails  error // of opening the blob
		change func(t *testing.T, path string)
		kind   error
		says   string
	}{
		{"without the right to", &fs.PathError{Op: "open", Path: "b.blob", Err: fs.ErrPermission},
			func(*testing.T, string) {}, fs.ErrPermission, " cannot be read: open b.blob: permission denied"},
		{"a directory", nil, func(t *testing.T, path string) {
			require.NoError(t, os.Remove(path))
			require.NoError(t, os.Mkdir(path, 0o755))
		}, fault.Corrupt, " is missing, or has damaged copies of, 1 blob that Data.fs refers to; the first is " +
			"the blob of oid " +
			"0000000000000005"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newBlobWorld(t)
			tid := w.commit(5, 6)
			c.change(t, w.file(blob.ID{OID: 5, TID: tid}))
			ctx := crashpoint.WithWrapper(t.Context(), func(s blob.Source) blob.Source {
				if c.fails == nil {
					return s
				}
				return failingSource{c.fails}
			})
			_, err := w.tryIn(ctx, w.blobs)
			require.ErrorIs(t, err, c.kind)
			require.ErrorContains(t, err, "the blob directory "+w.dir+c.says)
			require.NotContains(t, err.Error(), string(w.repo))
			require.Equal(t, "no backup was made", strings.Split(fault.Kept(err), ";")[0])
			require.Empty(t, incrementsOf(t, w.repo))
		})
	}
}

type failingSource struct{ error }

func (s failingSource) OpenBlob(context.Context, blob.ID) (io.ReadCloser, error) { return nil, s.error }

func (w *blobWorld) statesOf(tid filestorage.TID) map[blob.ID]blob.State {
	states := w.listed()
	for id := range states {
		if id.TID != tid {
			delete(states, id)
		}
	}
	return states
}

func TestAPackTakesNoBlobThatTheOldDirectoryHas(t *testing.T) {
	for _, kept := range []bool{true, false} {
		t.Run(fmt.Sprintf("pack-keep-old %v", kept), func(t *testing.T) {
			w := newBlobWorld(t)
			w.commit(5)
			w.overwrite(3)
			w.backup(w.blobs)
			gone := blob.ID{OID: 6, TID: w.commit(6)}
			w.commit(6)
			require.NoError(t, w.g.Pack(w.g.LastTID()))
			if kept {
				require.NoError(t, os.CopyFS(w.dir+".old", os.DirFS(w.dir)))
			}
			require.NoError(t, os.Remove(w.file(gone)))
			res := w.backup(w.blobs)
			require.NotEmpty(t, res.OldFile)
			if kept {
				w.complete()
			} else {
				require.Equal(t, blob.Packed, w.listed()[gone])
				w.verifies()
			}
		})
	}
}

func TestBlobsOfBeforeAPackAreBroughtAsLongAsTheOldDirectoryHasThem(t *testing.T) {
	old := func(w *blobWorld) string { return w.dir + ".old" }
	for name, between := range map[string]func(*blobWorld) (with func(*BackupOptions)){
		"the first run after the pack has the blob directory": func(w *blobWorld) func(*BackupOptions) {
			return w.blobs
		},
		"a run without it comes first": func(w *blobWorld) func(*BackupOptions) {
			w.backup()
			return w.blobs
		},
		"the old directory was not there": func(w *blobWorld) func(*BackupOptions) {
			require.NoError(w.t, os.Rename(old(w), w.dir+".away"))
			w.backup(w.blobs)
			require.NoError(w.t, os.Rename(w.dir+".away", old(w)))
			return deep
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newBlobWorld(t)
			gone := blob.ID{OID: 6, TID: w.commit(5, 6)}
			w.commit(6)
			w.backup()
			require.NoError(t, w.g.Pack(w.g.LastTID()))
			require.NoError(t, os.CopyFS(old(w), os.DirFS(w.dir)))
			require.NoError(t, os.Remove(w.file(gone)))
			w.backup(w.blobs, between(w))
			for id, content := range w.want {
				got, err := os.ReadFile(w.repo.Path(blob.Store.Path(id.OID, id.TID)))
				require.NoError(t, err)
				require.Equal(t, content, string(got))
			}
			res, err := verify.Repository(t.Context(), w.repo, verify.Options{})
			require.NoError(t, err)
			require.Empty(t, res.Warnings)
			require.Equal(t, "none", w.backup(w.blobs).Action)
		})
	}
}

func TestARepositoryWithoutBlobsGetsThemWithTheNextIncrement(t *testing.T) {
	for i, c := range []struct {
		name   string
		before func(*blobWorld)
	}{
		{"of backups without a blob directory", func(w *blobWorld) {}},
		{"of repozo", func(w *blobWorld) { w.byRepozo() }},
		{"of a host that has lost its hints", func(w *blobWorld) {
			require.NoError(w.t, os.RemoveAll(w.repo.Path(layout.HintsDir)))
		}},
	} {
		for _, idle := range testkit.Size([]bool{i != 1}, []bool{false, true}) {
			t.Run(fmt.Sprintf("%s, idle %v", c.name, idle), func(t *testing.T) {
				w := newBlobWorld(t)
				w.commit(5, 6)
				w.backup()
				w.commit(7)
				w.backup()
				require.Equal(t, blob.Elsewhere, w.listed()[blob.ID{OID: 7, TID: w.g.LastTID()}])
				c.before(w)
				want := 4
				if idle { // a delta without transactions lists them
					res := w.backup(w.blobs)
					require.Equal(t, "delta", res.Action)
					require.Zero(t, res.Transactions)
					require.EqualValues(t, 3, res.Blobs)
					w.complete()
					w.whole()
					require.Equal(t, "none", w.backup(w.blobs).Action, "once")
					want = 1
				}
				w.commit(8)
				res := w.backup(w.blobs)
				require.Equal(t, "delta", res.Action)
				require.EqualValues(t, want, res.Blobs)
				w.complete()
				w.commit(9)
				require.EqualValues(t, 1, w.backup(w.blobs).Blobs)
				w.complete()
			})
		}
	}
}

// A delta without transactions has no file but its list.
func TestABackupOfBlobsAloneThatDiesLosesNothing(t *testing.T) {
	for i, point := range []string{"stored", "named", "published"} {
		for k, next := range []string{"idle", "grown", "adopted", "pruned"} {
			if testing.Short() && i != k%3 {
				continue
			}
			t.Run(fmt.Sprintf("when %s, then %s", point, next), func(t *testing.T) {
				w := newBlobWorld(t)
				w.grow(2)
				w.commit(5, 6)
				w.backup()
				require.True(t, w.dieAt(point, 1, w.blobs))
				w.isOneOf([][]byte{w.committed()})
				// The list that the run has left is used: no blob is read again.
				require.NoError(t, os.RemoveAll(w.dir))
				require.NoError(t, filestorage.MakeBlobDir(w.dir, filestorage.Bushy))
				with := []func(*BackupOptions){w.blobs}
				switch next {
				case "grown":
					w.grow(1)
				case "adopted":
					w.world = w.withData(w.committed())
					with = append(with, adopt)
				case "pruned":
					with = append(with, killOld)
				}
				w.backup(with...)
				w.complete()
				w.whole()
				require.Equal(t, "none", w.backup(w.blobs).Action)
			})
		}
	}
}

func TestAFailedBackupLeavesTheListOfAnotherHost(t *testing.T) {
	w := newBlobWorld(t)
	w.commit(5)
	theirs := ""
	ctx := crashpoint.With(t.Context(), func(point string) {
		if point == "stored" {
			ours, err := filepath.Glob(w.repo.Path("hints/*" + layout.BlobsExt + ".*"))
			require.NoError(t, err)
			require.Len(t, ours, 1)
			theirs = w.repo.Path(string(repository.StampOf(filepath.Base(ours[0]))) + layout.BlobsExt)
			writeFile(t, theirs, "of another host")
		}
	})
	_, err := w.tryIn(ctx, w.blobs)
	require.ErrorContains(t, err, "another program writes to the repository")
	require.FileExists(t, theirs)
}

// blobDamages are what may happen to a blob in a repository.
var blobDamages = []struct {
	name string
	do   func(path string) error
	deep bool // only its content tells
}{
	{"lost", os.Remove, false},
	{"cut short", func(path string) error {
		return errors.Join(os.Chmod(path, 0o600), os.Truncate(path, 0))
	}, false},
	{"a directory", func(path string) error { return errors.Join(os.Remove(path), os.Mkdir(path, 0o755)) }, false},
	{"a link", func(path string) error {
		return errors.Join(os.Rename(path, path+".elsewhere"), os.Symlink(path+".elsewhere", path))
	}, false},
	{"altered", func(path string) error {
		b, err := os.ReadFile(path)
		b[3]++
		return errors.Join(err, os.Chmod(path, 0o600), os.WriteFile(path, b, 0o600))
	}, true},
}

// What the messages about a lost blob recommend works, and keeps what was there.
func TestABlobThatTheRepositoryHasLostIsBroughtAgain(t *testing.T) {
	for _, damage := range blobDamages {
		for name, with := range map[string][]func(*BackupOptions){
			"full": {full}, "deep": {deep}, "both": {full, deep},
		} {
			// Under -short each damage gets the cheapest backup that finds it, and a loss also a deep one.
			isMore := name == "both" || name == "deep" && !damage.deep && damage.name != "lost"
			if damage.deep && name == "full" || testing.Short() && isMore {
				continue
			}
			t.Run(damage.name+", "+name, func(t *testing.T) {
				w := newBlobWorld(t)
				w.commit(5, 6)
				w.backup(w.blobs)
				id := blob.ID{OID: 7, TID: w.commit(7)}
				w.backup(w.blobs)
				path := w.repo.Path(blob.Store.Path(id.OID, id.TID))
				require.NoError(t, damage.do(path))
				_, err := verify.Repository(t.Context(), w.repo, verify.Options{})
				require.Error(t, err)
				require.Contains(t, fault.Next(err), "--blobs")
				res := w.backup(append(with, w.blobs)...)
				if name == "deep" {
					require.EqualValues(t, 1, res.Blobs, "targets and standbys may lack it, too")
				}
				w.complete()
				if damage.name != "lost" {
					_, err = os.Lstat(path + durable.QuarantineSuffix)
					require.NoError(t, err)
				}
				if name == "deep" {
					require.Equal(t, "none", w.backup(deep, w.blobs).Action)
				}
			})
		}
	}
}

// A blob may have been backed up while its directory was being restored, or may have lost its end since.
func TestABlobOfAnotherSizeThanItsBackupIsNamed(t *testing.T) {
	w := newBlobWorld(t)
	id := blob.ID{OID: 7, TID: w.commit(5, 7)}
	w.backup(w.blobs)
	writeFile(t, w.file(id), "the beginning")
	require.NoError(t, os.Remove(w.file(blob.ID{OID: 5, TID: id.TID})))
	var log bytes.Buffer
	w.backup(full, w.blobs, func(o *BackupOptions) { o.Log = slog.New(slog.NewTextHandler(&log, nil)) })
	require.Equal(t, 1, strings.Count(log.String(), "a blob and its backup differ in size"))
	require.Contains(t, log.String(), w.file(id))
	w.complete()
}

func TestABlobThatTheMasterHasLostAsWellIsNamed(t *testing.T) {
	for name, damage := range map[string]func(path string) error{
		"lost":    os.Remove,
		"altered": func(path string) error { return os.WriteFile(path, []byte("something else"), 0o600) },
	} {
		for _, with := range []func(*BackupOptions){full, deep} {
			t.Run(name, func(t *testing.T) {
				w := newBlobWorld(t)
				id := blob.ID{OID: 7, TID: w.commit(7)}
				lost := blob.ID{OID: 8, TID: w.commit(8)}
				w.backup(w.blobs)
				for _, id := range []blob.ID{id, lost} {
					require.NoError(t, os.Remove(w.repo.Path(blob.Store.Path(id.OID, id.TID))))
				}
				require.NoError(t, damage(w.file(lost)))
				var log bytes.Buffer
				_, err := w.try(with, w.blobs, func(o *BackupOptions) {
					o.Log = slog.New(slog.NewTextHandler(&log, nil))
				})
				require.ErrorIs(t, err, fault.Corrupt)
				require.ErrorContains(t, err, "1 blob that Data.fs refers to; the first is the "+lost.String())
				require.Contains(t, log.String(), w.file(lost))
				require.FileExists(t, w.repo.Path(blob.Store.Path(id.OID, id.TID)), "the other one is back")

				// Without it, once: from then on verify names it.
				w.backup(full, w.blobs, func(o *BackupOptions) { o.Blobs.SkipMissing = true })
				if name == "lost" {
					require.Equal(t, blob.Missing, w.listedBy(w.backup(full, w.blobs))[lost])
				}
			})
		}
	}
}

// Somebody may skip all blobs while the volume is not mounted. From the next run on it is.
func TestBlobsThatWereSkippedAreBroughtWhenTheyAreThere(t *testing.T) {
	w := newBlobWorld(t)
	w.commit(5)
	w.backup(w.blobs)
	w.commit(6, 7)
	w.commit(8)
	away := w.dir + ".away"
	require.NoError(t, os.Rename(w.dir, away))
	require.NoError(t, filestorage.MakeBlobDir(w.dir, filestorage.Bushy))
	_, err := w.try(w.blobs)
	require.ErrorIs(t, err, fault.Corrupt)
	skip := func(o *BackupOptions) { o.Blobs.SkipMissing = true }
	w.backup(w.blobs, skip)
	require.Equal(t, "none", w.backup(w.blobs).Action)

	require.NoError(t, os.RemoveAll(w.dir))
	require.NoError(t, os.Rename(away, w.dir))
	lost := blob.ID{OID: 8, TID: w.g.LastTID()}
	require.NoError(t, os.Remove(w.file(lost)))
	res := w.backup(w.blobs)
	require.Equal(t, "delta", res.Action)
	require.EqualValues(t, 2, res.Blobs)
	require.Equal(t, "none", w.backup(w.blobs).Action)
	require.Equal(t, blob.Missing, w.listed()[lost])
	w.write(lost)
	require.EqualValues(t, 1, w.backup(w.blobs).Blobs)
	w.complete()
}

// listedBy returns the states in the list of one increment.
func (w *blobWorld) listedBy(res BackupResult) map[blob.ID]blob.State {
	w.t.Helper()
	states := make(map[blob.ID]blob.State)
	for _, inc := range incrementsOf(w.t, w.repo) {
		for b, err := range repository.Blobs(w.t.Context(), w.repo, inc) {
			require.NoError(w.t, err)
			if inc.File == res.File {
				states[b.ID] = b.State
			}
		}
	}
	return states
}

// A backup that only lists the blobs of earlier transactions is completed by the next, wherever it dies.
func TestABackupOfBlobsAloneMayDieAnywhere(t *testing.T) {
	for nth := 1; ; nth += testkit.Size(5, 1) {
		w := newBlobWorld(t)
		w.commit(5, 6)
		w.backup()
		w.commit(7)
		w.backup()
		died := w.dieAtNth(nth, w.blobs)
		w.whole()
		res := w.backup(w.blobs)
		w.complete()
		w.whole()
		require.Empty(t, names(t, w.repo, durable.QuarantineSuffix))
		if !died {
			require.Equal(t, "none", res.Action)
			require.Greater(t, nth, 10)
			return
		}
		w.grow(1)
		require.Equal(t, "delta", w.backup(w.blobs).Action)
		w.whole()
	}
}

// A backup that dies at any point is completed by the next, which copies no blob again that was whole.
func TestABackupWithBlobsMayDieAnywhere(t *testing.T) {
	for nth := 1; ; nth += testkit.Size(2, 1) {
		w := newBlobWorld(t)
		w.commit(5, 6)
		w.backup(w.blobs)
		w.commit(7, 8, 1<<33)
		died := w.dieAtNth(nth, w.blobs)
		stored := make(map[string]os.FileInfo)
		files, err := filepath.Glob(w.repo.Path("blobs/??/*"))
		require.NoError(t, err)
		for _, path := range files {
			stored[path], err = os.Stat(path)
			require.NoError(t, err)
		}
		w.commit(9)
		w.backup(w.blobs)
		w.complete()
		for path, before := range stored {
			now, err := os.Stat(path)
			require.NoError(t, err)
			require.True(t, os.SameFile(before, now), "%s was copied again", path)
		}
		if !died {
			require.Greater(t, nth, 10)
			return
		}
	}
}

func TestBlobsThatAreNotBackedUpAreReported(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*blobWorld, *BackupOptions)
		fails  bool
	}{
		{"without a blob directory", func(*blobWorld, *BackupOptions) {}, true},
		{"with --no-blobs", func(_ *blobWorld, o *BackupOptions) { o.Blobs.None = true }, false},
		{"with a blob directory", (*blobWorld).blobs, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newBlobWorld(t)
			w.commit(5)
			res := w.backup(func(o *BackupOptions) { c.change(w, o) })
			require.Equal(t, c.fails, res.LeftOut != nil, res.LeftOut)
		})
	}
}

// Blobs may be left out long before a backup names new ones, and by repozo.
func TestBlobsThatAreLeftOutAreReportedByEachRun(t *testing.T) {
	for name, begin := range map[string]func(*blobWorld){
		"they were backed up before": func(w *blobWorld) {
			w.backup(w.blobs)
			w.commit(5)
		},
		"repozo made the chain": func(w *blobWorld) {
			w.backup(w.blobs)
			w.commit(5)
			w.backup(w.blobs)
			require.NoError(t, os.RemoveAll(w.repo.Path("log")))
			require.NoError(t, os.RemoveAll(w.repo.Path("hints")))
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newBlobWorld(t)
			w.commit(5, 6)
			begin(w)
			for _, action := range []string{"left out", "still left out"} {
				require.ErrorIs(t, w.backup().LeftOut, fault.Gap, action)
				require.ErrorIs(t, w.backup(full).LeftOut, fault.Gap, action)
				require.NotZero(t, findingIn(t, w.repo, finding.BlobsLeftOut))
				w.grow(1)
			}
			require.Equal(t, "delta", w.backup(func(o *BackupOptions) { o.Blobs.None = true }).Action)
			require.Zero(t, findingIn(t, w.repo, finding.BlobsLeftOut))
		})
	}
}

func TestABlobDirectoryThatIsNone(t *testing.T) {
	w := newBlobWorld(t)
	w.commit(5)
	_, err := w.try(func(o *BackupOptions) { o.Blobs.Directory = w.dir + "-not-mounted" })
	require.ErrorIs(t, err, os.ErrNotExist)
	require.Contains(t, fault.Next(err), "mounted")
	writeFile(t, filepath.Join(w.dir, ".layout"), "zeocache")
	_, err = w.try(w.blobs)
	require.ErrorIs(t, err, fault.Usage)
	require.Empty(t, incrementsOf(t, w.repo))
}

// While a first backup copies blobs, a pack may remove some of them.
func TestAPackDuringABackupWithBlobs(t *testing.T) {
	w := newBlobWorld(t)
	gone := blob.ID{OID: 6, TID: w.commit(6)}
	w.commit(6, 7)
	packed := false
	ctx := crashpoint.WithWrapper(context.Background(), func(s blob.Source) blob.Source {
		if !packed {
			packed = true
			require.NoError(t, w.g.Pack(w.g.LastTID()))
			require.NoError(t, os.Remove(w.file(gone)))
		}
		return s
	})
	w.backupIn(ctx, w.blobs)
	require.True(t, packed)
	require.Equal(t, blob.Packed, w.listed()[gone])
	w.verifies()
}

// The commands of docs/format.md, as they stand there.
func TestABlobDirectoryCanBeBuiltWithoutUs(t *testing.T) {
	doc, err := os.ReadFile("../docs/format.md")
	require.NoError(t, err)
	_, rest, found := strings.Cut(string(doc), "\n    gzip -dc $LISTS")
	require.True(t, found)
	script, _, found := strings.Cut("gzip -dc $LISTS"+rest, "\n    done\n")
	require.True(t, found)
	w := newBlobWorld(t)
	w.commit(5, 6, 1<<33)
	w.backup(w.blobs)
	w.commit(6)
	w.backup(w.blobs)
	out := filepath.Join(t.TempDir(), "blobs of today")
	cmd := exec.Command("sh", "-euc", script+"\ndone")
	cmd.Dir, cmd.Env = string(w.repo), append(os.Environ(),
		"LISTS="+strings.Join(names(t, w.repo, layout.BlobsExt), " "), "BLOBS="+out)
	text, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", text)
	require.Empty(t, string(text))
	for id, content := range w.want {
		got, err := os.ReadFile(filepath.Join(out, filestorage.Bushy.Path(id.OID, id.TID)))
		require.NoError(t, err)
		require.Equal(t, content, string(got))
	}
	layout, err := filestorage.FindBlobLayout(out)
	require.NoError(t, err)
	require.Equal(t, filestorage.Bushy, layout)
}

func TestTheBlobsThatADataFSNamesAreThoseThatItsBackupLists(t *testing.T) {
	w := newBlobWorld(t)
	w.grow(3)
	w.commit(5, 6)
	w.commit(5, 7)
	undo := w.g.Begin("jörg", "undo", nil)
	undo.BackTo(5)
	undo.BackTo(7) // its creation
	require.NoError(t, undo.Vote())
	undone, err := undo.Finish()
	require.NoError(t, err)
	w.write(blob.ID{OID: 5, TID: undone})
	w.backup(w.blobs)

	var named repository.BlobNames
	check := filestorage.NewChecker(w.data, 0)
	check.OnRecord = named.Add
	raw, err := os.ReadFile(w.data)
	require.NoError(t, err)
	_, err = check.Write(raw[:w.g.Size()])
	require.NoError(t, err)
	require.NoError(t, check.Close())
	lists := repository.AllBlobs(t.Context(), w.repo, incrementsOf(t, w.repo))
	want := blobsIn(t, lists)
	require.Len(t, want, 5)
	require.Equal(t, want, blobsIn(t, named.Described(lists)))

	f, closer, err := filestorage.Open(w.data)
	require.NoError(t, err)
	defer closer.Close()
	again, err := NamedBlobs(t.Context(), f, filestorage.MagicSize, w.g.Size())
	require.NoError(t, err)
	require.Equal(t, blobsIn(t, named.All()), blobsIn(t, again))
}

func blobsIn(t *testing.T, list iter.Seq2[blob.Blob, error]) (blobs []blob.Blob) {
	t.Helper()
	for b, err := range list {
		require.NoError(t, err)
		blobs = append(blobs, b)
	}
	return blobs
}
