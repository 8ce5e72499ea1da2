package audit_test

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/audit"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
)

// vanish removes entries of the first chain with their files, as find -mtime -delete does.
func (s *site) vanish(c audit.Copy, numbers ...int) {
	stamps := slices.Sorted(maps.Keys(s.files(c, `fsz$`)))
	for _, n := range numbers {
		pattern := fmt.Sprintf(`^log/00001-0+%d$`, n)
		if n > 0 {
			pattern += "|^" + stamps[n-1][:19]
		}
		for name := range s.files(c, pattern) {
			s.harm(filepath.Join(c.Place.String(), name), "removed")
		}
	}
}

func TestAChainThatVanishesWithItsEntriesIsPutBack(t *testing.T) {
	s := newSite(t)
	for _, c := range s.Copies {
		good := s.files(c, needed+`|\.dat$`)
		s.nextDay(c)
		for _, numbers := range [][]int{{1, 2, 3}, {0, 1, 2, 3}, {0, 1}, {3}, {2, 3}} {
			s.vanish(c, numbers...)
			require.NoError(t, s.nextDay(c).Damage, numbers)
			require.Equal(t, good, s.files(c, needed+`|\.dat$`), numbers)
		}
	}
}

func TestACleanupByAgeLeavesTheRecordOfAChain(t *testing.T) {
	s := newSite(t)
	good, old := s.files(s.own, needed), time.Now().AddDate(0, -2, 0)
	s.nextDay(s.own)
	for name := range s.files(s.own, `^hints/audit-`) {
		require.NoError(t, os.Chtimes(s.Repo.Path(name), old, old))
	}
	s.nextDay(s.own)
	for name := range s.files(s.own, `^hints/`) {
		if fi, _ := os.Stat(s.Repo.Path(name)); !fi.ModTime().After(old) {
			s.harm(s.Repo.Path(name), "removed")
		}
	}
	s.vanish(s.own, 0, 1, 2, 3)
	require.NoError(t, s.nextDay(s.own).Damage)
	require.Equal(t, good, s.files(s.own, needed))
}

func TestTheReturnOfAChainMayDieAfterAnyFile(t *testing.T) {
	s := newSite(t)
	good := s.files(s.target, needed)
	s.nextDay(s.target)
	for files := range 5 {
		s.vanish(s.target, 1, 2, 3)
		s.wait(24 * time.Hour)
		ctx, die := context.WithCancel(s.ctx)
		var replaced atomic.Int64
		s.Turn(crashpoint.With(ctx, func(at string) {
			if at == "file replaced" && replaced.Add(1) > int64(files) {
				die()
			}
		}), s.target, audit.Occasion{})
		require.Error(t, ctx.Err())
		require.NoError(t, s.turn(s.target).Damage, files)
		require.Equal(t, good, s.files(s.target, needed), files)
	}
}

func TestAVanishedChainIsNotGivenUpWhileACopyIsOutOfReach(t *testing.T) {
	s := newSite(t)
	good := s.files(s.own, needed)
	s.nextDay(s.own)
	complete := s.record(s.own, auditstate.Present).Since
	s.vanish(s.own, 1, 2, 3)
	for _, away := range []audit.Copy{{Place: s.Shipped, Err: fault.Unreachable}, {Place: backend.Dir(t.TempDir())}} {
		s.Copies[1] = away
		s.wait(24 * time.Hour)
		require.ErrorContains(t, s.Turn(s.ctx, s.own, audit.Occasion{}).Failure, "have vanished")
		require.Len(t, s.findings(s.own), 1, "it holds back the prune of the other copies")
		require.Equal(t, complete, s.record(s.own, auditstate.Present).Since)
	}
	s.Copies[1] = s.target
	s.wait(audit.Retry)
	s.turn(s.own)
	require.Empty(t, s.findings(s.own))
	require.Equal(t, good, s.files(s.own, needed))
}

func TestAPrunedChainHasNotVanished(t *testing.T) {
	s := newSite(t)
	s.nextDay(s.target)
	require.NoError(t, s.Shipped.Create(s.ctx, "pruned/00001-0000000001_00001-0000000003", nil))
	s.vanish(s.target, 1, 2, 3)
	require.Equal(t, audit.Result{IsComplete: true}, s.nextDay(s.target))
	require.Empty(t, s.warnings.String())
}

func TestOtherDamageDoesNotHideAVanishedChain(t *testing.T) {
	s := newSite(t)
	s.nextDay(s.target)
	last := slices.Max(slices.Collect(maps.Keys(s.files(s.own, `fsz$`))))
	for _, c := range s.Copies {
		s.harm(s.first(c, last), "removed")
	}
	rest := s.files(s.target, needed)
	s.vanish(s.target, 1, 2, 3)
	require.Error(t, s.nextDay(s.target).Damage)
	require.Equal(t, rest, s.files(s.target, needed))
}

// sealed is a copy whose backups the key of this host does not decrypt.
type sealed struct{ backend.Place }

func (sealed) Abilities() backend.Abilities { return backend.AllAbilities | backend.IsSealed }

func TestAnEmptiedCopyGetsNoEntriesWhoseDataCannotFollow(t *testing.T) {
	donors := map[string]func(*site){
		"encrypted": func(s *site) { s.Copies[0] = audit.Copy{Place: sealed{s.Repo}} },
		"entries only": func(s *site) {
			require.NoError(s.t, s.Repo.Create(s.ctx, "pruned/00001-0000000001_00001-0000000003", nil))
		},
	}
	for name, spoil := range donors {
		for _, isNewDisk := range []bool{false, true} {
			s := newSite(t)
			s.nextDay(s.target)
			s.vanish(s.target, 1, 2, 3)
			rest, of := s.files(s.target, needed), auditstate.Of{Repository: s.Repo, Copy: s.Shipped.String()}
			require.NoError(t, of.NoteEmptied(s.ctx, auditstate.Healing{WasEmpty: true, IsNewDisk: isNewDisk}))
			spoil(s)

			require.NoError(t, s.nextDay(s.target).Damage, name)
			require.Equal(t, rest, s.files(s.target, needed), name)
			losses := slices.DeleteFunc(of.Healings(s.ctx, s.Forward(0)), func(h auditstate.Healing) bool {
				return h.Lost == ""
			})
			if isNewDisk {
				require.Empty(t, losses, name)
				continue
			}
			require.Len(t, losses, 1, name)
			require.Equal(t, name == "encrypted", losses[0].MayBeSealed)
			require.Contains(t, s.warnings.String(), "backups have vanished, and "+losses[0].WhoHasLoss())
		}
	}
}

func TestTheLostEndOfAChainIsNoDamageOnceTheRestIsPruned(t *testing.T) {
	for _, isVerified := range []bool{false, true} {
		s := newSite(t)
		s.nextDay(s.target)
		s.harm(s.Shipped.Path("log/00001-0000000003"), "removed")
		s.Copies[0].Err = fault.Unreachable
		s.wait(24 * time.Hour)
		require.Error(t, s.Turn(s.ctx, s.target, audit.Occasion{}).Damage)
		require.FileExists(t, s.Shipped.Path(changedEntries))

		require.NoError(t, s.Shipped.Create(s.ctx, "pruned/00001-0000000001_00001-0000000002", nil))
		s.vanish(s.target, 1, 2)
		s.harm(s.first(s.target, "deltafsz$"), "removed")
		if isVerified {
			_, err := verify.Repository(s.ctx, s.Shipped, verify.Options{Record: true})
			require.NoError(t, err)
		}
		require.NoError(t, s.nextDay(s.target).Damage)
		require.Empty(t, s.findings(s.target))
		require.NoFileExists(t, s.Shipped.Path(changedEntries))
	}
}
