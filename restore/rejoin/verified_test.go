package rejoin_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
	"zodbrepl/restore/restoretest"
)

func TestCommitsAreNotCutForADeltaThatIsDamagedAfterThem(t *testing.T) {
	f := restoretest.FollowingWith(t, "none").FailOver(0)
	ends := f.EndsOf()
	f.CutFormer(ends[len(ends)-2])
	deltas, err := filepath.Glob(f.Shipped.Path("*.deltafs"))
	require.NoError(t, err)
	f.Continue(1)
	plan, err := f.Rejoin(dry)
	require.NoError(t, err)
	require.Positive(t, plan.Again)

	restoretest.Change(t, deltas[len(deltas)-1], func(b []byte) []byte { b[len(b)-9]++; return b })
	before := restoretest.Read(t, f.Former)
	_, err = f.Rejoin()
	require.ErrorIs(t, err, fault.Corrupt)
	restoretest.RequireSame(t, before, restoretest.Read(t, f.Former))
}
