package auditor

import (
	"errors"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/transport"
)

func endingAt(t *testing.T, a *Runner, where string) ending {
	t.Helper()
	known, ok := a.endings.Load(where)
	require.True(t, ok, where)
	return known.(ending)
}

func TestTheEndOfABackupDecidesWhetherTheRepositoryIsAudited(t *testing.T) {
	for _, c := range []struct {
		name                string
		err                 error
		isOpen, isSuspected bool
	}{
		{"a success allows an audit", nil, true, false},
		{"a full disk allows an audit", syscall.ENOSPC, true, false},
		{"damage raises a suspicion", fault.Corrupt, true, true},
		{"a divergence raises a suspicion", fault.Diverged, true, true},
		{"a host that is not the master does not audit", fault.Refused, false, false},
		{"the run that has the lock audits instead", fault.Busy, false, false},
		{"a later format is left alone", fault.LaterFormat, false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			a := &Runner{Repo: backend.Dir(t.TempDir())}
			a.BackedUp(t.Context(), c.err)
			got := endingAt(t, a, "")
			require.Equal(t, c.isOpen, got.isOpen)
			require.Equal(t, c.isSuspected, got.suspicion != "")
		})
	}
}

func TestEachTargetIsAuditedByItsOwnOutcome(t *testing.T) {
	var a Runner
	a.BackedUp(t.Context(), nil)
	results := []transport.TargetResult{{Target: "down", Error: "x"}, {Target: "good"},
		{Target: "damaged", Error: "x"}}
	ofTargets := errors.Join(fault.Unreachable, fault.Corrupt)
	a.Shipped(results, errors.Join(ofTargets))

	require.False(t, endingAt(t, &a, "down").isOpen)
	require.Equal(t, ending{isOpen: true}, endingAt(t, &a, "good"))
	require.NotEmpty(t, endingAt(t, &a, "damaged").suspicion)
	require.NotEmpty(t, endingAt(t, &a, "").suspicion, "the damage may have come from the repository")
}
