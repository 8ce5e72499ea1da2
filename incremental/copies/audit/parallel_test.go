package audit_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/copies/audit"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/restore/restoretest"
)

func TestALossThatHidesOthersIsHealedInOneTurn(t *testing.T) {
	s := newSite(t)
	good := s.files(s.target, needed)
	for name := range s.files(s.target, `^blobs/../|\.blobs$|log/.*[0245]$|deltafsz$`) {
		s.harm(s.Shipped.Path(name), "removed")
	}
	require.NoError(t, s.nextDay(s.target).Damage)
	require.Equal(t, good, s.files(s.target, needed))
}

func TestARoundOfReadsContinuesWithinItsBudget(t *testing.T) {
	s := newSite(t)
	all, began := len(s.files(s.target, needed)), s.Clock
	s.harm(s.first(s.target, "^blobs/fc/"), "changed")
	var sum audit.Result
	for !sum.IsComplete {
		require.Zero(t, s.record(s.target, auditstate.Intact).Since)
		res := s.Read(s.ctx, s.target, audit.Budget{Bytes: 64 << 10})
		require.NoError(t, res.Failure)
		require.LessOrEqual(t, res.Files, int64(4))
		sum = audit.Result{Files: sum.Files + res.Files, Healed: sum.Healed + res.Healed, IsComplete: res.IsComplete}
		require.LessOrEqual(t, sum.Files, int64(all))
		s.Step(1, restoretest.AsFull, s.BackingUpBlobs) // new chains do not keep a round from its end
		s.wait(time.Hour)
	}
	require.Equal(t, audit.Result{Files: int64(all), Healed: 1, IsComplete: true}, sum)
	require.Equal(t, began, s.record(s.target, auditstate.Intact).Since)
}
