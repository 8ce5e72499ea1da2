package damagereport

import (
	"context"
	"io/fs"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/fault"
)

// unreachable is a target whose listings fail.
type unreachable struct{ backend.Source }

func (unreachable) List(context.Context, string) ([]fs.DirEntry, error) {
	return nil, fault.Unreachable
}

func TestATargetIsReportedUntilItIsSeenRepaired(t *testing.T) {
	repo := backend.Dir(t.TempDir())
	target := backend.Dir(t.TempDir())
	record := finding.Open(t.Context(), "", target)
	addFinding(t, record, finding.DamagedRepository)
	collected, err := Collect(t.Context(), repo, target, "id", 1)
	require.NoError(t, err)
	require.True(t, collected.AwaitsRepair)

	require.NoError(t, record.Clear(t.Context(), finding.DamagedRepository, finding.Broad))
	_, err = Collect(t.Context(), repo, unreachable{target}, "id", 1)
	require.ErrorIs(t, err, fault.Unreachable)
	require.Equal(t, kinds{damagedTarget}, kindsIn(t, Site{Repository: repo}))

	collected, err = Collect(t.Context(), repo, target, "id", 1)
	require.NoError(t, err)
	require.False(t, collected.AwaitsRepair)
	require.Empty(t, kindsIn(t, Site{Repository: repo}))
}
