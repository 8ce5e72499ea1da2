package restore_test

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// secondHost has what the master has backed up so far: a Data.fs, and its own copy of the repository.
type secondHost struct {
	site *blobSite
	data string
	repo backend.Dir
}

func (s *blobSite) secondHost() secondHost {
	h := secondHost{s, filepath.Join(s.T.TempDir(), "Data.fs"), backend.Dir(s.T.TempDir())}
	require.NoError(s.T, os.CopyFS(h.repo.String(), os.DirFS(s.Repo.String())))
	return h
}

// promote makes the host a standby, and promotes it. The former master goes on until takeSite.
func (h secondHost) promote() secondHost {
	s := h.site
	s.Tick()
	_, err := standby.Watch(s.T.Context(), standby.WatchOptions{Source: h.repo, Data: h.data, Once: true, Now: s.Now,
		Blobs: standby.BlobOptions{None: true}})
	require.NoError(s.T, err)
	_, err = standby.Promote(s.T.Context(), standby.PromoteOptions{Source: h.repo, Data: h.data, Now: s.Now,
		Wait: restoretest.WaitLimit, BlobLimit: restoretest.WaitLimit})
	require.NoError(s.T, err)
	return h
}

// takeSite lets the host make the site's commits and backups from now on.
func (h secondHost) takeSite() {
	h.site.Repo = h.repo
	h.site.reopen(h.data)
}

func (s *blobSite) reopen(data string) {
	g, err := fixtures.Open(data, fixtures.Options{NoSync: true, Now: s.Now})
	require.NoError(s.T, err)
	s.T.Cleanup(func() { g.Close() })
	s.G = g
}

// failOver is a promotion that loses nothing.
func (s *blobSite) failOver() { s.secondHost().promote().takeSite() }

// commitToSpare commits a blob that the next packedDay replaces, and recovers it.
func (s *blobSite) commitToSpare() {
	s.commit(changingOID)
	s.backup()
	s.requireCurrent()
}

// loseInFailover leaves a commit that only the spare has.
func (s *blobSite) loseInFailover() {
	h := s.secondHost()
	s.commitToSpare()
	h.promote().takeSite()
}

// loseInRestore leaves a commit that only the spare has: the master is restored, with a copy of its repository.
func (s *blobSite) loseInRestore() {
	h, before := s.secondHost(), s.Bytes()
	s.commitToSpare()
	s.rollBack(before)
	s.Repo = h.repo
}

func (s *blobSite) rollBack(to []byte) {
	require.NoError(s.T, s.G.Close())
	require.NoError(s.T, os.WriteFile(s.G.Path(), to, 0o644))
	s.reopen(s.G.Path())
}

// packedDayWithChains is packedDay that retains the older chains.
func (s *blobSite) packedDayWithChains() {
	require.NoError(s.T, s.G.Pack(s.commit(changingOID)))
	s.commit(changingOID)
	s.backup()
}

// signWithoutEpoch gives the spare the signature that release 1.1 has written in every epoch.
func (s *blobSite) signWithoutEpoch() {
	f, closer, err := filestorage.Open(s.out)
	require.NoError(s.T, err)
	defer closer.Close()
	ext, err := f.Committed(s.T.Context(), filestorage.MagicSize)
	require.NoError(s.T, err)
	signed := time.Now().Truncate(time.Second).Add(continuity.Signature(ext.End, ext.Last, nil, history.Name{}))
	require.NoError(s.T, os.Chtimes(s.out, signed, signed))
}

func TestAPackDoesNotExplainACommitThatTheMasterHasLost(t *testing.T) {
	const promoted, wentOn = "was promoted at", "the master went on without"
	for name, c := range map[string]struct {
		lose   func(s *blobSite)
		reason string
	}{
		"a failover, whose chains are retained": {func(s *blobSite) {
			s.loseInFailover()
			s.backup()
			s.packedDayWithChains()
		}, promoted},
		"a failover, whose chains have expired": {func(s *blobSite) {
			s.loseInFailover()
			s.packedDay()
			s.packedDay()
			require.Len(s.T, s.Increments(), 1)
		}, promoted},
		"the first of two failovers": {func(s *blobSite) {
			s.loseInFailover()
			s.packedDay()
			s.failOver()
			s.packedDay()
		}, promoted},
		"the second of two failovers": {func(s *blobSite) {
			s.failOver()
			s.packedDay()
			s.loseInFailover()
			s.packedDay()
		}, promoted},
		"a promoted master commits after it was replaced": {func(s *blobSite) {
			s.failOver()
			s.packedDay()
			h := s.secondHost().promote()
			s.commitToSpare()
			h.takeSite()
			s.packedDay()
		}, promoted},
		"a restore, and then a delta": {func(s *blobSite) {
			s.loseInRestore()
			s.commit(changingOID)
			s.backup()
			s.packedDayWithChains()
		}, wentOn},
		"a rollback, whose first full backup is retained": {func(s *blobSite) {
			before := s.Bytes()
			s.commitToSpare()
			s.rollBack(before)
			s.commit(changingOID)
			s.backup(restoretest.Replaced, killOld)
			s.packedDayWithChains()
		}, wentOn},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSpare(t)
			c.lose(s)
			before, blobs := restoretest.Read(t, s.out), blobFiles(t, s.dir)
			for range 2 { // a refusal must not change the evidence
				_, err := s.recover()
				require.ErrorIs(t, err, fault.Diverged)
				require.ErrorContains(t, err, c.reason)
				require.Contains(t, fault.Next(err), "mv "+s.out)
				restoretest.RequireSame(t, before, restoretest.Read(t, s.out))
				require.Equal(t, blobs, blobFiles(t, s.dir))
			}

			_, err := s.recover(func(o *restore.RecoverOptions) { o.Discard = true })
			require.NoError(t, err)
			s.packedDay()
			s.requireCurrent()
			require.NoFileExists(t, s.out+".replaced")
		})
	}
}

func TestASpareFollowsPromotionsThatLoseNothingAndKeepsNothing(t *testing.T) {
	for name, before := range map[string]func(s *blobSite){
		"it has all of the former master": func(s *blobSite) { s.failOver() },
		"it lags across two promotions": func(s *blobSite) {
			s.packedDay()
			s.failOver()
			s.packedDay()
			s.failOver()
		},
		"it has commits of the new master": func(s *blobSite) {
			s.failOver()
			s.commitToSpare()
		},
		"release 1.1 has signed it, and a commit of the new master remains": func(s *blobSite) {
			s.failOver()
			s.commit(constantOID + 2)
			s.commitToSpare()
			s.signWithoutEpoch()
		},
		"release 1.1 has signed it, and its chain is retained": func(s *blobSite) {
			s.failOver()
			s.commitToSpare()
			s.signWithoutEpoch()
			s.commit(changingOID)
			s.backup()
			s.packedDayWithChains()
			s.requireCurrent()
		},
		"it ends inside a delta": func(s *blobSite) {
			tid := s.commit(changingOID)
			s.commit(changingOID)
			s.backup()
			_, err := s.recover(at(tid))
			require.NoError(s.T, err)
			s.packedDayWithChains()
			s.requireCurrent()
		},
		"its chain has expired, and the next full backup has its commits": func(s *blobSite) {
			s.commit(changingOID)
			s.backup(restoretest.AsFull, killOld)
			s.packedDayWithChains()
			s.requireCurrent()
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSpare(t)
			before(s)
			for range 2 {
				s.packedDay()
				require.Len(t, s.Increments(), 1)
				s.requireCurrent()
				require.Empty(t, s.kept())
			}
		})
	}
}

// Neither the signature nor the time shows which master has made the last commit.
func TestASpareThatMayHaveCommitsOfAReplacedMasterIsKeptOnce(t *testing.T) {
	s := newSpare(t)
	h := s.secondHost().promote()
	s.commitToSpare()
	h.takeSite()
	old, named := restoretest.Read(t, s.out), restoretest.NamedBlobs(t, s.out)

	var log bytes.Buffer
	for range 3 {
		s.packedDay()
		_, err := s.recover(func(o *restore.RecoverOptions) { o.Log = slog.New(slog.NewTextHandler(&log, nil)) })
		require.NoError(t, err)
	}

	require.Equal(t, 1, bytes.Count(log.Bytes(), []byte("may be those of the former master")))
	require.Equal(t, []string{"Data.fs.replaced", "blobs.replaced"}, s.kept())
	restoretest.RequireSame(t, old, restoretest.Read(t, s.out+".replaced"))
	require.Len(t, blobFiles(t, s.dir+".replaced"), len(named)-1) // the constant one is still in use
}

// asNode makes a backup as the promoted node, if Data.fs has a state.
func (s *blobSite) asNode(o *incremental.BackupOptions) {
	st, ok, err := node.ReadState(context.Background(), o.Data)
	require.NoError(s.T, err)
	if ok {
		o.Node = st.View(context.Background(), "")
		o.Zeros = st.Zeros
	}
}

func TestPacksDoNotHideARollbackByRecoverFromTheNextBackup(t *testing.T) {
	for name, c := range map[string]struct {
		isTakenBack bool
		want        error
	}{
		"a rollback":                        {want: fault.Diverged},
		"the newest state is put back then": {isTakenBack: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSpare(t)
			first, data := s.G.LastTID(), s.G.Path()
			s.commitToSpare()
			require.NoError(t, s.G.Close())
			o := restore.RecoverOptions{Source: s.Repo, Output: data, At: catalog.MomentAt(first),
				Blobs: restore.BlobOptions{None: true}}
			_, err := restore.Recover(t.Context(), o)
			require.NoError(t, err)
			if o.At = (catalog.Moment{}); c.isTakenBack {
				_, err = restore.Recover(t.Context(), o)
				require.NoError(t, err)
			}
			s.reopen(data)
			packTwice := func() {
				for range 2 {
					require.NoError(t, s.G.Pack(s.commit(changingOID)))
				}
			}

			packTwice()
			_, err = incremental.Backup(t.Context(), incremental.BackupOptions{Data: data, Repository: s.Repo,
				Now: s.Now})
			require.ErrorIs(t, err, c.want)

			s.backup(restoretest.Replaced)
			packTwice()
			s.backup()
		})
	}
}

func TestASpareKeepsWhatARollbackHasUndoneWhenItsChainsHaveExpired(t *testing.T) {
	s := newSpare(t)
	for _, kept := range []string{s.out + ".replaced", s.out + ".2.replaced"} {
		before := s.Bytes()
		s.commitToSpare()
		undone := restoretest.Read(t, s.out)
		s.rollBack(before)
		s.backup(restoretest.Replaced)

		for range 2 {
			s.packedDay()
			s.packedDay()
			s.requireCurrent()
		}
		restoretest.RequireSame(t, undone, restoretest.Read(t, kept))
	}
	require.NoFileExists(t, s.out+".3.replaced")
}

func TestASpareKeepsWhatARollbackHasUndoneBeforeAPack(t *testing.T) {
	s := newSpare(t)
	before := s.Bytes()
	s.commitToSpare()
	undone := restoretest.Read(t, s.out)
	s.rollBack(before)
	s.backup(restoretest.Replaced)
	s.packedDayWithChains()
	s.requireCurrent()
	restoretest.RequireSame(t, undone, restoretest.Read(t, s.out+".replaced"))
}
