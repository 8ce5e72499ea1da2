package audit_test

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/audit"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/repair"
	"zodbrepl/restore/restoretest"
	"zodbrepl/transport"
)

const newestEntry = "log/00001-0000000006"

// forget loses the records, which an idle backup and a round then make again from what the copies have now.
func (s *site) forget() {
	require.NoError(s.t, os.RemoveAll(s.Repo.Path("hints")))
	s.Backup(s.BackingUpBlobs)
	for _, c := range s.Copies {
		s.Turn(s.ctx, c, audit.Occasion{})
	}
}

func (s *site) addTarget() audit.Copy {
	dir := filepath.Join(s.t.TempDir(), "third")
	require.NoError(s.t, os.CopyFS(dir, os.DirFS(string(s.Shipped))))
	s.Copies = append(s.Copies, audit.Copy{Place: backend.Dir(dir)})
	return s.Copies[len(s.Copies)-1]
}

func (s *site) follow() {
	_, err := s.Watch()
	require.NoError(s.t, err)
}

// flip changes the last digit of a value in an entry.
func (s *site) flip(c audit.Copy, entry, member string) {
	dir := backend.Dir(c.Place.String())
	b := restoretest.Read(s.t, dir.Path(entry))
	b[regexp.MustCompile(`"` + member + `": .*\d`).FindIndex(b)[1]-1] ^= 1
	require.NoError(s.t, backend.WriteFile(s.ctx, dir, entry, b))
}

func (s *site) rehash(c audit.Copy) { s.flip(c, newestEntry, "stored_sha256") }

// settle does what verify does.
func (s *site) settle() {
	s.t.Helper()
	s.CompareEntries(s.ctx, s.Copies[1:]...)
	for _, c := range s.Copies {
		res := s.Read(s.ctx, c, audit.Budget{})
		require.NoError(s.t, errors.Join(res.Failure, res.Damage))
	}
}

func TestTwinsAreSettledWithoutRecords(t *testing.T) {
	for name, harm := range map[string]func(s *site) (isOwn bool){
		"two copies outvote it":        func(s *site) bool { s.addTarget(); s.alter(s.own, 6); return true },
		"the data outvotes it":         func(s *site) bool { s.rehash(s.own); return true },
		"the data outvotes two copies": func(s *site) bool { s.rehash(s.target); s.addTarget(); return false },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.ship()
			good := s.files(s.own, `^log/.*[36]$`)
			isOwn := harm(s)
			s.forget()
			require.Equal(t, isOwn, s.CompareEntries(s.ctx, s.Copies[1:]...))
			s.settle()
			for _, c := range s.Copies {
				require.Subset(t, good, s.files(c, `^log/.*[36]$`))
			}
			s.Step(1, s.BackingUpBlobs)
			s.ship()
			require.NoError(t, s.nextDay(s.own).Damage)
		})
	}
}

func TestARecordBreaksATieAgainstTheRepository(t *testing.T) {
	s := newSite(t)
	s.ship()
	good, seen := s.files(s.own, needed), hints.ReadOwn(s.ctx, s.Repo).Log.Head
	s.alter(s.own, 6)
	require.True(t, s.CompareEntries(s.ctx, s.target))
	require.Equal(t, 1, s.Read(s.ctx, s.own, audit.Budget{}).Healed)
	require.Equal(t, good, s.files(s.own, needed))
	require.Equal(t, seen, hints.ReadOwn(s.ctx, s.Repo).Log.Head)
}

func TestAStandbyDoesNotOutvoteWhatWasShipped(t *testing.T) {
	s := newSite(t)
	s.Grow(1)
	s.Backup(s.BackingUpBlobs)
	s.ship()
	s.alter(s.target, 7)
	s.follow()
	require.False(t, s.CompareEntries(s.ctx, s.target))
}

func TestATwinThatDoesNotFitItsDataReplacesNoOther(t *testing.T) {
	s := newSite(t)
	s.ship()
	good := s.files(s.target, needed)
	s.rehash(s.own)
	require.NoError(t, os.RemoveAll(s.Repo.Path("hints")))
	s.Grow(1)
	s.Backup(s.BackingUpBlobs) // the repository now vouches for it
	s.CompareEntries(s.ctx, s.target)
	require.Error(t, s.Read(s.ctx, s.own, audit.Budget{}).Damage)
	s.Read(s.ctx, s.target, audit.Budget{})
	require.Equal(t, good, s.files(s.target, needed))
}

// newTie has a changed time in the newest entry of the repository, and nothing that shows it.
func newTie(t *testing.T) (s *site, good map[string]string) {
	s = newSite(t)
	s.ship()
	good = s.files(s.target, needed)
	s.alter(s.own, 6)
	s.forget()
	require.ErrorContains(t, s.Read(s.ctx, s.target, audit.Budget{}).Damage, "either may be damaged")
	return s, good
}

func TestOnlyARepairEndsATie(t *testing.T) {
	s, good := newTie(t)
	ctx := s.ctx
	_, err := verify.Repository(ctx, s.Shipped, verify.Options{Record: true})
	require.ErrorContains(t, err, "either may be damaged")
	_, err = transport.Ship(ctx, shipment(s.Repo, s.Shipped))
	require.ErrorContains(t, err, "either may be damaged")
	require.Error(t, s.nextDay(s.target).Damage)
	require.NotEmpty(t, s.findings(s.target))
	require.Equal(t, good, s.files(s.target, needed))

	_, err = repair.Repository(ctx, repair.RepositoryOptions{Place: s.Shipped, From: s.Repo})
	require.NoError(t, err)
	s.ship()
	s.settle()
	require.Empty(t, s.findings(s.target))
	require.Equal(t, s.files(s.own, needed), s.files(s.target, needed))
}

func TestWhatIsOnlyLikelyReplacesNoEntry(t *testing.T) {
	for name, harm := range map[string]func(s *site){
		"it has the usual version": func(s *site) { s.flip(s.target, "log/00001-0000000008", "version") },
		"a standby has applied it": func(s *site) { s.alter(s.target, 8); s.follow() },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			for _, version := range []string{"1.0", "1.1"} {
				s.Grow(1)
				s.Backup(s.BackingUpBlobs, func(o *incremental.BackupOptions) { o.Version = version })
			}
			s.ship()
			good := s.files(s.own, needed)
			harm(s)
			s.forget()
			s.CompareEntries(s.ctx, s.target)
			require.ErrorContains(t, s.Read(s.ctx, s.own, audit.Budget{}).Damage, "either may be damaged")
			require.NotEmpty(t, s.findings(s.own))
			require.Equal(t, good, s.files(s.own, needed))
			_, err := transport.Ship(s.ctx, shipment(s.Repo, s.Shipped))
			require.ErrorContains(t, err, "either may be damaged")

			_, err = repair.Repository(s.ctx,
				repair.RepositoryOptions{Place: s.Repo, Local: s.Repo, From: s.Shipped})
			require.NoError(t, err)
			s.Step(1, s.BackingUpBlobs)
			s.ship()
			s.settle()
		})
	}
}

func TestAFurtherCopyOverturnsAGuess(t *testing.T) {
	s, good := newTie(t)
	s.addTarget()
	s.settle()
	for _, c := range s.Copies {
		require.Equal(t, good, s.files(c, needed))
	}
	require.Empty(t, s.findings(s.target))
}

const oldEnd = "log/00001-0000000003"

// newSiteWithLoneEnd has a target with an old chain that the repository has pruned, and without the chain after it.
func newSiteWithLoneEnd(t *testing.T) *site {
	s := newSite(t)
	s.alterEnd(s.target)
	require.NoError(t, backend.WriteFile(s.ctx, s.Shipped, oldEnd, restoretest.Read(t, s.Repo.Path(oldEnd))))
	s.vanish(s.own, 1, 2, 3)
	require.NoError(t, s.Repo.Create(s.ctx, "pruned/00001-0000000001_00001-0000000003", nil))
	return s
}

func TestAnEntryThatOnlyOneTargetHasIsComparedWithItsTransactions(t *testing.T) {
	for _, member := range []string{"first_tid", "last_tid", "packed_to", "transaction_count", "raw_tree_sha256"} {
		s := newSiteWithLoneEnd(t)
		s.flip(s.target, oldEnd, member)
		s.forget()
		require.Error(t, s.Read(s.ctx, s.target, audit.Budget{}).Damage, member)
	}
}

func TestTwoTargetsSettleAnEntryThatTheRepositoryHasPruned(t *testing.T) {
	for _, member := range []string{"last_tid", "md5", "end_hash", "chain_blob_bytes", "node"} {
		s := newSiteWithLoneEnd(t)
		good := s.files(s.addTarget(), needed)
		s.flip(s.target, oldEnd, member)
		s.forget()
		s.settle()
		require.Equal(t, good, s.files(s.target, needed), member)
	}
}

type forbidden struct{ backend.Place }

func (forbidden) Open(context.Context, string) (io.ReadCloser, error) { return nil, fs.ErrPermission }

func TestEntriesThatCannotBeComparedFailTheVerification(t *testing.T) {
	s := newSite(t)
	s.ship()
	s.Copies[0].Place = forbidden{s.Repo}
	require.ErrorIs(t, s.Read(s.ctx, s.target, audit.Budget{}).Failure, fs.ErrPermission)
	require.NotEmpty(t, s.record(s.target, auditstate.Intact).Failure)
}

func TestAKilledVoteReplacesNoGoodEntry(t *testing.T) {
	for nth, isKilled := 1, true; isKilled; nth += testkit.Size(3, 1) {
		s := newSite(t)
		s.ship()
		good := s.files(s.target, needed)
		s.flip(s.own, newestEntry, "md5")
		s.forget()
		isKilled = s.kills("verify", nth)
		for _, c := range slices.Backward(s.Copies) { // a backup may come before the next verification
			s.Turn(s.ctx, c, audit.Occasion{IsAsked: true})
			require.Equal(t, good, s.files(s.target, needed), nth)
		}
		s.settle()
		require.Equal(t, good, s.files(s.own, needed), nth)
	}
}
