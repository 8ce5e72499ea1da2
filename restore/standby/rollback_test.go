package standby_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore/clientcache"
	"zodbrepl/restore/diff"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// badUpgrade is a pair whose standby has a commit with a blob, which the master is about to undo.
type badUpgrade struct {
	*restoretest.Pair
	t      *testing.T
	good   []byte
	last   filestorage.TID // of good
	undone filestorage.TID
}

const undoneBlob = 77

func newBadUpgrade(t *testing.T) *badUpgrade {
	u := &badUpgrade{Pair: restoretest.NewPair(t), t: t}
	u.Grow(5)
	u.StepBlobs(76)
	u.good, u.last = restoretest.Read(t, u.G.Path()), u.G.LastTID()
	u.undone = u.CommitBlobs(undoneBlob)
	u.Step(1, u.BackingUpBlobs)
	u.follow()
	return u
}

func (u *badUpgrade) follow() {
	u.t.Helper()
	_, err := u.Watch(u.WithBlobs)
	require.NoError(u.t, err)
	u.RequireCurrent()
	u.RequireBlobs()
}

func (u *badUpgrade) rollBack() repository.Boundary {
	restoretest.PutBack(u.Pair, u.good)
	return u.Step(0, restoretest.Replaced, u.BackingUpBlobs).Boundary
}

func (u *badUpgrade) pack() {
	u.Grow(1)
	u.PackMaster()
	u.Step(0, u.BackingUpBlobs)
}

func (u *badUpgrade) saved() []string {
	files, err := diff.Saved(u.Data)
	require.NoError(u.t, err)
	return files
}

// requireSaved requires so many saved files, of which one has the undone commit, its blob and its line in the listing.
func (u *badUpgrade) requireSaved(count int) {
	u.t.Helper()
	require.Len(u.t, u.saved(), count)
	for _, file := range u.saved() {
		f, _, closer, err := diff.OpenData(file)
		require.NoError(u.t, err)
		defer closer.Close()
		for t, err := range f.Transactions(f.First()) {
			require.NoError(u.t, err)
			if t.TID == u.undone {
				blob := filestorage.Bushy.Path(undoneBlob, u.undone)
				require.FileExists(u.t, filepath.Join(file+diff.BlobsExt, blob))
				require.Contains(u.t, string(restoretest.Read(u.t, file+diff.ListingExt)), u.undone.String())
				return
			}
		}
	}
	require.Fail(u.t, "no saved file has the undone commit")
}

// rollbacks are histories that the standby meets only at their end, with the number of files that it saves.
var rollbacks = map[string]struct {
	saves int
	do    func(*badUpgrade)
}{
	"alone":      {1, func(u *badUpgrade) { u.rollBack() }},
	"later work": {1, func(u *badUpgrade) { u.rollBack(); u.StepBlobs(78) }},
	"two packs":  {1, func(u *badUpgrade) { u.rollBack(); u.pack(); u.pack() }},
	"a second rollback": {2, func(u *badUpgrade) {
		u.rollBack()
		u.StepBlobs(78)
		u.rollBack()
	}},
	"to a state before a pack": {1, func(u *badUpgrade) { u.pack(); u.follow(); u.rollBack() }},
	"its chain is pruned after packs": {1, func(u *badUpgrade) {
		full := u.rollBack()
		u.pack()
		between := u.Newest()
		u.pack()
		u.Unship(full)
		u.Unship(between)
	}},
	"it is taken back": {2, func(u *badUpgrade) {
		bad := restoretest.Read(u.t, u.G.Path())
		u.rollBack()
		u.StepBlobs(78)
		restoretest.PutBack(u.Pair, bad)
		u.Step(0, restoretest.Replaced, u.BackingUpBlobs)
	}},
}

func TestAWatchAndAPromotionFollowARollbackAndSaveTheUndoneWork(t *testing.T) {
	for name, c := range rollbacks {
		t.Run("watch/"+name, func(t *testing.T) {
			u := newBadUpgrade(t)
			c.do(u)
			u.follow()
			u.requireSaved(c.saves)

			u.pack()
			u.follow()
			u.requireSaved(c.saves)
		})
		t.Run("promote/"+name, func(t *testing.T) {
			u := newBadUpgrade(t)
			c.do(u)
			plan, err := u.Promote(func(o *standby.PromoteOptions) { o.DryRun = true })
			require.NoError(t, err)
			require.Equal(t, u.G.LastTID(), plan.LastTID)
			require.Empty(t, u.saved())

			res, err := u.Promote()
			require.NoError(t, err)
			require.True(t, res.Drained)
			restoretest.RequireSame(t, restoretest.Read(t, u.G.Path()), u.StandbyBytes())
			u.requireSaved(c.saves)
		})
	}
}

func TestAWatchThatIsKilledInARollbackIsFinishedByTheNextRun(t *testing.T) {
	for name, points := range map[string][]string{"alone": {"saved"}, "to a state before a pack": {"linked"}} {
		for _, point := range append(points, "staged", "listed", "blobs saved", "intended", "unindexed", "swapped") {
			t.Run(name+"/"+point, func(t *testing.T) {
				u := newBadUpgrade(t)
				rollbacks[name].do(u)
				u.Kill("watch", point, 1)
				u.follow()
				u.requireSaved(1)
				require.Equal(t, u.saved()[0], u.State().Rejoin.Saved)
			})
		}
	}
}

func TestAStandbyThatCannotSaveTheUndoneWorkStaysDiverged(t *testing.T) {
	for _, blocked := range []string{".tmp/x", diff.ListingExt + "/x", diff.BlobsExt + "/.layout/x"} {
		u := newBadUpgrade(t)
		u.rollBack()
		u.StepBlobs(78)
		before, saved := u.StandbyBytes(), diff.DivergedPath(u.Data, u.last, 1)
		require.NoError(t, os.MkdirAll(saved+blocked, 0o755))

		_, err := u.Watch()
		require.ErrorIs(t, err, fault.Diverged, blocked)
		require.Equal(t, node.ConditionDiverged, u.State().Condition.Name)
		_, err = u.Promote()
		require.ErrorContains(t, err, "cannot save the undone transactions")
		require.Equal(t, node.Standby, u.State().Role)
		restoretest.RequireSame(t, before, u.StandbyBytes())

		require.NoError(t, os.RemoveAll(filepath.Dir(saved+blocked)))
		_, err = u.Promote()
		require.NoError(t, err)
		restoretest.RequireSame(t, restoretest.Read(t, u.G.Path()), u.StandbyBytes())
		u.requireSaved(1)
	}
}

func TestAPromotionThatCannotApplyARollbackNeedsNoDrain(t *testing.T) {
	u := newBadUpgrade(t)
	require.NoError(t, os.Truncate(u.DataFileOf(u.rollBack()), 10))
	before := u.StandbyBytes()
	for _, isDry := range []bool{true, false, false} {
		_, err := u.Promote(func(o *standby.PromoteOptions) { o.DryRun = isDry })
		require.ErrorIs(t, err, fault.Refused)
		require.Contains(t, fault.Next(err), "--no-drain")
	}

	_, err := u.Promote(func(o *standby.PromoteOptions) { o.NoDrain = true })
	require.NoError(t, err)
	restoretest.RequireSame(t, before, u.StandbyBytes())
}

func TestEmptyTransactionsAreNoWorkToSave(t *testing.T) {
	u := newBadUpgrade(t)
	u.good = restoretest.Read(t, u.G.Path())
	require.NoError(t, clientcache.Expire(t.Context(), u.G.Path(), clientcache.Options{From: u.G.Size(), Count: 3}))
	restoretest.PutBack(u.Pair, restoretest.Read(t, u.G.Path()))
	u.Step(0, u.BackingUpBlobs)
	u.follow()

	u.rollBack()
	u.follow()
	require.Empty(t, u.saved())
}

func TestARollbackThatIsKilledBeforeItsEntryIsRecordedByAnyBackup(t *testing.T) {
	u := newBadUpgrade(t)
	restoretest.PutBack(u.Pair, u.good)
	o := incremental.BackupOptions{Data: u.G.Path(), Repository: u.Repo, Now: u.Now, Replaced: true}
	u.BackingUpBlobs(&o)
	require.Panics(t, func() {
		_, _ = incremental.Backup(crashpoint.With(context.Background(), func(point string) {
			if point == "named" {
				panic(restoretest.ErrCrash)
			}
		}), o)
	})

	u.StepBlobs(78)
	u.follow()
	u.requireSaved(1)
}

func TestAPromotionFindsARollbackThatOnlyAnotherCopyHas(t *testing.T) {
	for _, isDamaged := range []bool{false, true} {
		u := newBadUpgrade(t)
		restoretest.PutBack(u.Pair, u.good)
		full := u.Backup(restoretest.Replaced, u.BackingUpBlobs)
		u.Grow(1)
		u.Backup(u.BackingUpBlobs)
		if isDamaged {
			require.NoError(t, os.Remove(u.Repo.Path(full.File)))
		}

		for _, isDry := range []bool{true, false} {
			res, err := u.Promote(func(o *standby.PromoteOptions) {
				o.DryRun, o.Copies = isDry, []standby.Copy{{Name: "other", Place: u.Repo}}
			})
			if isDamaged {
				require.ErrorContains(t, err, "was rolled back")
				continue
			}
			require.NoError(t, err)
			require.Equal(t, u.G.LastTID(), res.LastTID)
		}
		if !isDamaged {
			u.requireSaved(1)
		}
	}
}
