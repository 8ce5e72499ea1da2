package restore_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore/restoretest"
)

// The blob of the first object never changes. That of the second changes twice a day.
const constantOID, changingOID = 5001, 5002

// newSpare returns a site whose output was recovered once.
func newSpare(t *testing.T) *blobSite {
	s := newBlobSite(t)
	s.commit(constantOID)
	s.packedDay()
	s.requireCurrent()
	return s
}

func killOld(o *incremental.BackupOptions) { o.KillOld = true }

// packedDay commits, packs, commits again, and makes a full backup that removes the older chains.
func (s *blobSite) packedDay() {
	require.NoError(s.T, s.G.Pack(s.commit(changingOID)))
	s.commit(changingOID)
	s.backup(killOld)
}

func (s *blobSite) requireCurrent() {
	s.T.Helper()
	_, err := s.recover()
	require.NoError(s.T, err)
	restoretest.RequireSame(s.T, s.Bytes(), restoretest.Read(s.T, s.out))
	s.exact()
}

// kept returns the names of what recoveries have kept beside the output.
func (s *blobSite) kept() (names []string) {
	paths, err := filepath.Glob(filepath.Join(filepath.Dir(s.out), "*.replaced"))
	require.NoError(s.T, err)
	for _, path := range paths {
		names = append(names, filepath.Base(path))
	}
	return names
}

// unsign makes a file look like one that release 1.0 has recovered.
func unsign(t *testing.T, path string) {
	whole := time.Now().Truncate(time.Second)
	require.NoError(t, os.Chtimes(path, whole, whole))
}

// serve changes the output as a server does that opens it, makes that many commits, and stops.
func (s *blobSite) serve(commits int) {
	require.NoError(s.T, os.WriteFile(s.out+".lock", []byte(" 1\n"), 0o644))
	g, err := fixtures.Open(s.out, fixtures.Options{NoSync: true, Now: s.Now})
	require.NoError(s.T, err)
	for range commits {
		s.Tick()
		restoretest.CommitBlobs(s.T, g, s.dir, changingOID)
	}
	size := g.Size()
	require.NoError(s.T, g.Close())

	f, closer, err := filestorage.Open(s.out)
	require.NoError(s.T, err)
	defer closer.Close()
	index := &filestorage.Index{}
	require.NoError(s.T, f.ExtendIndex(s.T.Context(), index, filestorage.MagicSize, size))
	require.NoError(s.T, filestorage.SaveIndex(s.out+".index", index, size))
}

func TestASpareFollowsPacksAndKeepsNothing(t *testing.T) {
	for name, between := range map[string]func(s *blobSite){
		"one pack": func(*blobSite) {},
		"several packs": func(s *blobSite) {
			s.packedDay()
			s.packedDay()
		},
		"it was extended": func(s *blobSite) {
			s.commit(changingOID)
			s.backup()
			s.requireCurrent()
		},
		"a server has opened it, and has not written": func(s *blobSite) { s.serve(0) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSpare(t)
			for range 3 {
				between(s)
				s.packedDay()
				s.requireCurrent()
				require.Empty(t, s.kept())
			}
		})
	}
}

func TestAPackDoesNotExplainCommitsThatMayBeNowhereElse(t *testing.T) {
	for name, change := range map[string]func(s *blobSite){
		"a server has written": func(s *blobSite) { s.serve(1) },
		"a server has written under another path": func(s *blobSite) {
			index := restoretest.Read(s.T, s.out+".index")
			s.serve(1)
			require.NoError(s.T, os.Remove(s.out+".lock"))
			require.NoError(s.T, os.WriteFile(s.out+".index", index, 0o644))
		},
		"a server has written, and the old time was put back": func(s *blobSite) {
			fi, err := os.Stat(s.out)
			require.NoError(s.T, err)
			s.serve(1)
			require.NoError(s.T, os.Chtimes(s.out, fi.ModTime(), fi.ModTime()))
		},
		"it is a copy of the master's file": func(s *blobSite) {
			s.commit(changingOID)
			require.NoError(s.T, os.WriteFile(s.out, s.Bytes(), 0o644))
			require.NoError(s.T, os.Remove(s.out+".index"))
		},
		"it is a recovery of another database": func(s *blobSite) {
			other := newBlobSite(s.T)
			other.Clock, other.out, other.dir = s.Clock, s.out, s.dir
			other.commit(changingOID)
			other.backup()
			require.NoError(s.T, os.Remove(s.out))
			_, err := other.recover()
			require.NoError(s.T, err)
			s.Clock = other.Clock
		},
		"the master has lost one of them": func(s *blobSite) {
			before := s.Bytes()
			s.commit(constantOID)
			s.backup()
			s.requireCurrent()
			s.rollBack(before)
			s.backup(restoretest.Replaced)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSpare(t)
			change(s)
			s.packedDay()
			before, blobs := restoretest.Read(t, s.out), blobFiles(t, s.dir)
			for range 2 { // a refusal must not change the evidence
				_, err := s.recover()
				require.ErrorIs(t, err, fault.Diverged)
				restoretest.RequireSame(t, before, restoretest.Read(t, s.out))
				require.Equal(t, blobs, blobFiles(t, s.dir))
			}
		})
	}
}

func TestASpareOutlastsKnownDamageOfTheRepository(t *testing.T) {
	s := newSpare(t)
	s.packedDay()
	found := finding.New(finding.DamagedRepository, finding.Thorough, s.Repo.String(), os.ErrInvalid)
	require.NoError(t, finding.Open(t.Context(), "", s.Repo).Add(t.Context(), found))
	_, err := s.recover()
	require.ErrorIs(t, err, fault.Diverged)
}

func TestASpareDoesNotGoBackWithoutABackupOfItsCommits(t *testing.T) {
	s := newSpare(t)
	earlier := restoretest.Mkdir(t, t.TempDir(), "earlier")
	require.NoError(t, os.CopyFS(earlier, os.DirFS(s.Repo.String())))
	s.packedDay()
	s.requireCurrent()
	require.NoError(t, os.RemoveAll(s.Repo.String()))
	require.NoError(t, os.Rename(earlier, s.Repo.String()))
	_, err := s.recover()
	require.ErrorIs(t, err, fault.Diverged)
}

func TestASpareOfUnknownOriginIsKeptOnceWithItsBlobs(t *testing.T) {
	for name, change := range map[string]func(s *blobSite){
		"release 1.0 has recovered it": func(s *blobSite) { unsign(s.T, s.out) },
		"a server has written, and its lock file was removed": func(s *blobSite) {
			s.serve(1)
			require.NoError(s.T, os.Remove(s.out+".lock"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSpare(t)
			change(s)
			old, named := restoretest.Read(t, s.out), restoretest.NamedBlobs(t, s.out)
			for range 3 {
				s.packedDay()
				s.requireCurrent()
			}
			require.Equal(t, []string{"Data.fs.replaced", "blobs.replaced"}, s.kept())
			restoretest.RequireSame(t, old, restoretest.Read(t, s.out+".replaced"))
			require.Len(t, blobFiles(t, s.dir+".replaced"), len(named)-1) // the constant one is still in use
		})
	}
}

func TestABlobOfAKeptFileIsMovedAndNotRemoved(t *testing.T) {
	s := newSpare(t)
	s.commit(constantOID + 2) // the files will still share a transaction
	s.backup()
	s.requireCurrent()
	unsign(t, s.out)
	named := restoretest.NamedBlobs(t, s.out)
	s.packedDay()
	s.requireCurrent()

	s.commit(constantOID)
	s.packedDay()
	s.requireCurrent()
	require.Contains(t, blobFiles(t, s.dir+".replaced"), filestorage.Bushy.Path(constantOID, named[0].TID))
}

func TestASpareGoesOnAfterACrash(t *testing.T) {
	for _, point := range []string{"built", "unindexed", "renamed"} {
		s := newSpare(t)
		s.packedDay()
		crashing := crashpoint.With(t.Context(), func(at string) {
			if at == point {
				panic("crash")
			}
		})
		require.PanicsWithValue(t, "crash", func() { _, _ = s.recoverIn(crashing) })
		restoretest.RequireBlobs(t, s.out, s.dir)
		s.requireCurrent()
		s.packedDay()
		s.requireCurrent()
		require.NoFileExists(t, s.out+".replaced", point)
	}
}
