package restore_test

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
)

// blobSite is a site with blobs: its repository, and the pair that is recovered.
type blobSite struct {
	*restoretest.Vault
	blobs string
	out   string
	dir   string // the blob directory of out
}

func newBlobSite(t *testing.T) *blobSite {
	v, there := restoretest.NewVault(t), t.TempDir()
	return &blobSite{v, filepath.Join(filepath.Dir(v.G.Path()), "blobs"), filepath.Join(there, "Data.fs"),
		filepath.Join(there, "blobs")}
}

func (s *blobSite) commit(oids ...filestorage.OID) filestorage.TID {
	s.Tick()
	return restoretest.CommitBlobs(s.T, s.G, s.blobs, oids...)
}

func (s *blobSite) backup(change ...func(*incremental.BackupOptions)) {
	s.Backup(append(change, s.asNode, func(o *incremental.BackupOptions) { o.Blobs.Directory = s.blobs })...)
}

// history has a blob that changes, others that do not, and a pack. It returns the tids.
func (s *blobSite) history() (tids []filestorage.TID) {
	add := func(oids ...filestorage.OID) { tids = append(tids, s.commit(oids...)) }
	add(5001, 5002)
	s.Commit(2)
	s.backup()
	add(5001)
	add(5003, 0x1_0000_0001)
	s.backup()
	require.NoError(s.T, s.G.Pack(tids[1]))
	add(5002, 5004)
	s.backup()
	return tids
}

func (s *blobSite) recover(change ...func(*restore.RecoverOptions)) (restore.RecoverResult, error) {
	return s.recoverIn(s.T.Context(), change...)
}

func (s *blobSite) recoverIn(ctx context.Context, change ...func(*restore.RecoverOptions)) (restore.RecoverResult,
	error) {
	o := restore.RecoverOptions{Source: s.Repo, Output: s.out}
	o.Blobs = restore.BlobOptions{Directory: s.dir, Local: string(s.Repo)}
	for _, c := range change {
		c(&o)
	}
	return restore.Recover(ctx, o)
}

func at(tid filestorage.TID) func(*restore.RecoverOptions) {
	return func(o *restore.RecoverOptions) { o.At = catalog.MomentAt(tid) }
}

// blobFiles returns the names of the blobs in a directory.
func blobFiles(t *testing.T, dir string) (names []string) {
	t.Helper()
	require.NoError(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && d.Name() != filestorage.BlobLayoutFile {
			names = append(names, strings.TrimPrefix(path, dir+"/"))
		}
		return err
	}))
	return names
}

// exact requires that the blob directory has the blobs that the output names, and nothing else.
func (s *blobSite) exact() {
	s.T.Helper()
	restoretest.RequireBlobs(s.T, s.out, s.dir)
	require.Len(s.T, blobFiles(s.T, s.dir), len(restoretest.NamedBlobs(s.T, s.out)))
	require.NoFileExists(s.T, s.out+".blobs.replaced")
}

func TestTheBlobsOfAMomentAreRecoveredWithIt(t *testing.T) {
	s := newBlobSite(t)
	tids := s.history()
	for _, layout := range []filestorage.BlobLayout{filestorage.Bushy, filestorage.Lawn} {
		for _, link := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, link %v", layout, link), func(t *testing.T) {
				s.T = t
				s.out = filepath.Join(t.TempDir(), "Data.fs")
				s.dir = filepath.Join(filepath.Dir(s.out), "blobs")
				if layout == filestorage.Lawn {
					require.NoError(t, filestorage.MakeBlobDir(s.dir, layout))
				}
				named := make(map[blob.ID]bool)
				last := len(tids)
				for _, i := range []int{3, 0, 1, 2, 3, 2, 1} {
					res, err := s.recover(at(tids[i]), func(o *restore.RecoverOptions) { o.Blobs.Link = link })
					require.NoError(t, err)
					s.exact()
					now := restoretest.NamedBlobs(t, s.out)
					require.EqualValues(t, len(now), res.Blobs)
					require.NotZero(t, res.BlobBytes)
					for _, id := range now {
						delete(named, id)
					}
					moved := len(named)
					if i > last { // the pack has given them up, so they are removed
						moved = 0
					}
					last = i
					require.EqualValues(t, moved, res.ReplacedBlobs)
					clear(named)
					for _, id := range now {
						named[id] = true
						one, err := os.Stat(filepath.Join(s.dir, layout.Path(id.OID, id.TID)))
						require.NoError(t, err)
						other, err := os.Stat(s.Repo.Path(blob.Store.Path(id.OID, id.TID)))
						require.NoError(t, err)
						require.Equal(t, link, os.SameFile(one, other))
					}
				}
				left, err := filestorage.FindBlobLayout(s.dir + ".replaced")
				require.NoError(t, err)
				require.Equal(t, layout, left)
				require.NotEmpty(t, blobFiles(t, s.dir+".replaced"))
			})
		}
	}
}

// A crash leaves an output whose blobs are all there, and the next run finishes.
func TestARecoveryOfBlobsThatCrashesLeavesAWholePair(t *testing.T) {
	s := newBlobSite(t)
	tids := s.history()
	for _, c := range restoretest.Sample([]struct{ before, to int }{{-1, 3}, {0, 1}, {2, 1}, {3, 1}}, 2, 0) {
		var points []string
		run := func(stop int) (died bool) {
			s.out = filepath.Join(t.TempDir(), "Data.fs")
			s.dir = filepath.Join(filepath.Dir(s.out), "blobs")
			if c.before >= 0 {
				_, err := s.recover(at(tids[c.before]))
				require.NoError(t, err)
			}
			points = nil
			ctx := crashpoint.With(t.Context(), func(point string) {
				if points = append(points, point); len(points) == stop {
					panic("crash")
				}
			})
			defer func() { died = recover() != nil }()
			_, err := s.recoverIn(ctx, at(tids[c.to]))
			require.NoError(t, err)
			return false
		}
		for stop := 1; run(stop); stop++ {
			if _, err := os.Stat(s.out); err == nil {
				restoretest.RequireBlobs(t, s.out, s.dir)
			}
			_, err := s.recover(at(tids[c.to]))
			require.NoError(t, err, points)
			s.exact()
		}
		if c.before > c.to {
			require.Contains(t, points, "blob moved")
		} else {
			require.Contains(t, points, "blob named")
		}
	}
}

func TestTheNextStartFinishesARecoveryToANewVolume(t *testing.T) {
	s := newBlobSite(t)
	s.history()
	ifMissing := func(o *restore.RecoverOptions) { o.IfMissing = true }
	run := func(stop int) (died bool) {
		volume := t.TempDir()
		s.out, s.dir = filepath.Join(volume, "filestorage", "Data.fs"), filepath.Join(volume, "var", "blobs")
		ctx := crashpoint.With(t.Context(), func(string) {
			if stop--; stop == 0 {
				panic("crash")
			}
		})
		defer func() { died = recover() != nil }()
		_, err := s.recoverIn(ctx, ifMissing)
		require.NoError(t, err)
		return false
	}
	skipped := map[string]bool{}
	for stop := 1; run(stop); stop++ {
		res, err := s.recover(ifMissing)
		require.NoError(t, err)
		skipped[res.Skipped] = true
		s.exact()
	}
	require.Equal(t, map[string]bool{"": true, restore.SkippedExists: true}, skipped)
}

func TestABlobThatTheRepositoryLacksIsNamed(t *testing.T) {
	for _, c := range []struct {
		name   string
		damage func(path string) error
		later  bool // it is found while the blobs are copied
	}{
		{"missing", os.Remove, false},
		{"cut", func(path string) error { return os.Truncate(path, 3) }, false},
		{"altered", func(path string) error {
			b, err := os.ReadFile(path)
			if err == nil {
				b[2]++
				err = os.WriteFile(path, b, 0)
			}
			return err
		}, true},
		{"a link", func(path string) error {
			if err := os.Rename(path, path+".tmp"); err != nil {
				return err
			}
			return os.Symlink(filepath.Base(path)+".tmp", path)
		}, false},
		{"a directory", func(path string) error {
			if err := os.Remove(path); err != nil {
				return err
			}
			return os.Mkdir(path, 0o700)
		}, false},
		{"a pipe", func(path string) error {
			if err := os.Remove(path); err != nil {
				return err
			}
			return unix.Mkfifo(path, 0o600)
		}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newBlobSite(t)
			tids := s.history()
			_, err := s.recover(at(tids[1]))
			require.NoError(t, err)
			id := blob.ID{OID: 5003, TID: tids[2]}
			path := s.Repo.Path(blob.Store.Path(id.OID, id.TID))
			require.NoError(t, os.Chmod(path, 0o600))
			require.NoError(t, c.damage(path))
			before := restoretest.Tree(t, filepath.Dir(s.out))

			_, err = s.recover(at(tids[2]))
			require.ErrorIs(t, err, fault.Corrupt)
			require.Equal(t, 4, fault.ExitCode(err))
			require.ErrorContains(t, err, "is missing 1 blob")
			require.ErrorContains(t, err, id.OID.String())
			require.Contains(t, fault.Next(err), "--skip-missing-blobs")
			after := restoretest.Tree(t, filepath.Dir(s.out))
			for name := range after {
				if c.later && strings.HasPrefix(name, "blobs/") && before[name] == "" {
					delete(after, name) // others were copied
				}
			}
			require.Equal(t, before, after)

			log := &restoretest.Records{}
			skip := func(o *restore.RecoverOptions) { o.Blobs.SkipMissing, o.Log = true, slog.New(log) }
			res, err := s.recover(at(tids[2]), skip)
			require.NoError(t, err)
			require.EqualValues(t, 1, res.LackingBlobs)
			require.Equal(t, 1, log.Count("a blob is missing"))
			require.Len(t, blobFiles(t, s.dir), len(restoretest.NamedBlobs(t, s.out))-1)
		})
	}
}

// The repository had no blobs when the moment was backed up, and got them later, even without another increment.
func TestBlobsThatWereBackedUpLaterAreRecovered(t *testing.T) {
	for _, how := range []string{"with a delta", "with a full", "without an increment"} {
		t.Run(how, func(t *testing.T) {
			s := newBlobSite(t)
			tid := s.commit(5001, 5002)
			s.Backup()
			if how != "without an increment" {
				s.commit(5001)
			}
			s.backup(func(o *incremental.BackupOptions) { o.Full = how == "with a full" })
			_, err := s.recover(at(tid))
			require.NoError(t, err)
			s.exact()
		})
	}
}

// A damaged list does not keep the blobs from somebody who needs them.
func TestBlobsAreRecoveredWithoutTheirList(t *testing.T) {
	s := newBlobSite(t)
	s.history()
	for _, inc := range s.Increments() {
		s.Remove(inc.Entry.Data.Blobs.File)
	}
	_, err := s.recover()
	require.ErrorIs(t, err, fault.Gap)
	require.NoFileExists(t, s.out)
	_, err = s.recover(func(o *restore.RecoverOptions) { o.Blobs.SkipMissing = true })
	require.NoError(t, err)
	s.exact()
}

// Somebody gives the blob directory of the live server, to look at an old moment beside it.
func TestWhatOnlyAnotherDataFSNamesStays(t *testing.T) {
	s := newBlobSite(t)
	tids := s.history()
	s.dir = s.blobs
	before := restoretest.Tree(t, s.blobs)
	log := &restoretest.Records{}
	_, err := s.recover(at(tids[1]), func(o *restore.RecoverOptions) { o.Log = slog.New(log) })
	require.NoError(t, err)
	require.Equal(t, 1, log.Count("the blob directory has blobs already"))
	for name, content := range restoretest.Tree(t, s.blobs) {
		if before[name] != "" {
			require.Equal(t, before[name], content)
			delete(before, name)
		}
	}
	require.Empty(t, before)
}

func TestADamagedOutputIsReplacedAndItsBlobsStay(t *testing.T) {
	s := newBlobSite(t)
	tids := s.history()
	_, err := s.recover()
	require.NoError(t, err)
	restoretest.Change(t, s.out, func(b []byte) []byte {
		copy(b[len(b)/2:], bytes.Repeat([]byte{0xff}, 400))
		return b
	})
	before := blobFiles(t, s.dir)
	log := &restoretest.Records{}
	_, err = s.recover(at(tids[0]), func(o *restore.RecoverOptions) { o.Log = slog.New(log) })
	require.NoError(t, err)
	require.Equal(t, 1, log.Count("the old output is damaged"))
	restoretest.RequireBlobs(t, s.out, s.dir)
	require.Subset(t, blobFiles(t, s.dir), before)
	_, err = s.recover()
	require.NoError(t, err)
	restoretest.RequireBlobs(t, s.out, s.dir)
}

func TestBlobsBelongToTheOwnerOfTheDirectory(t *testing.T) {
	s := newBlobSite(t)
	s.history()
	dir := filepath.Dir(s.out)
	require.NoError(t, os.Chmod(dir, 0o750))
	if testkit.IsRoot(t) {
		require.NoError(t, os.Chown(dir, 12345, 12345))
	}
	_, err := s.recover(func(o *restore.RecoverOptions) { o.Blobs.Link = true })
	require.NoError(t, err)
	for _, name := range blobFiles(t, s.dir) {
		fi, err := os.Stat(filepath.Join(s.dir, name))
		require.NoError(t, err)
		require.Equal(t, fs.FileMode(0o440), fi.Mode())
		if testkit.IsRoot(t) {
			require.EqualValues(t, 12345, fi.Sys().(*syscall.Stat_t).Uid)
		}
	}
}

func TestBlobDirectoriesThatAreRefused(t *testing.T) {
	s := newBlobSite(t)
	s.history()
	cache, file := t.TempDir(), filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(filepath.Join(cache, ".layout"), []byte("zeocache"), 0o600))
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	for _, dir := range []string{string(s.Repo), s.Repo.Path("blobs"), s.Repo.Path("new"), cache, file} {
		before := restoretest.Tree(t, string(s.Repo))
		_, err := s.recover(func(o *restore.RecoverOptions) { o.Blobs.Directory = dir })
		require.ErrorContains(t, err, dir)
		require.Equal(t, "nothing was written", fault.Kept(err))
		require.NoFileExists(t, s.out)
		require.Equal(t, before, restoretest.Tree(t, string(s.Repo)))
	}
}

func TestABlobDirectoryThatCannotBeWrittenKeepsTheOutput(t *testing.T) {
	s := newBlobSite(t)
	tids := s.history()
	_, err := s.recover(at(tids[0]))
	require.NoError(t, err)
	temp := filepath.Join(s.dir, "tmp")
	require.NoError(t, os.RemoveAll(temp))
	require.NoError(t, os.WriteFile(temp, nil, 0o600)) // no file can be made there
	before := restoretest.Tree(t, filepath.Dir(s.out))
	_, err = s.recover()
	require.ErrorContains(t, err, s.dir)
	require.Contains(t, fault.Kept(err), "the output is unchanged")
	require.Equal(t, before, restoretest.Tree(t, filepath.Dir(s.out)))
	require.NoError(t, os.Remove(temp))
	_, err = s.recover()
	require.NoError(t, err)
	s.exact()
}

func TestADataFSWithoutItsBlobsIsRefused(t *testing.T) {
	s := newBlobSite(t)
	s.Commit(1)
	s.Backup()
	for _, c := range []struct{ none, fails bool }{{false, false}, {false, true}, {true, false}} {
		if c.none || c.fails {
			s.commit(5001)
			s.backup()
		}
		_, err := s.recover(func(o *restore.RecoverOptions) { o.Blobs = restore.BlobOptions{None: c.none} })
		if c.fails {
			require.ErrorIs(t, err, fault.Usage)
		} else {
			require.NoError(t, err)
		}
	}
}
