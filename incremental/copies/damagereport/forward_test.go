package damagereport

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
)

func TestASummaryIsTheWorstDamageOfTheDatabase(t *testing.T) {
	for _, c := range []struct {
		found kinds
		want  finding.Kind
	}{
		{nil, ""},
		{kinds{finding.DamagedRepository, damagedTarget, DamagedElsewhere, finding.AbandonedTransactions}, ""},
		{kinds{finding.DanglingReferences, damagedTarget}, finding.DanglingReferences},
		{kinds{finding.DamagedObjects, finding.DanglingReferences}, finding.DamagedObjects},
		{kinds{finding.DanglingReferences, failedDrill}, finding.DamagedObjects},
		{kinds{"of-a-later-release"}, finding.DamagedObjects},
	} {
		var found []finding.Finding
		for _, kind := range c.found {
			found = append(found, finding.Finding{Kind: kind})
		}
		require.Equal(t, c.want, Summary(found), "%v", c.found)
	}
}

func TestForwardedDamageStaysInTheTargetUntilItIsWithdrawn(t *testing.T) {
	target := backend.Dir(t.TempDir())
	master := finding.Master{Epoch: 1, Data: filepath.Join(t.TempDir(), "Data.fs")}
	require.NoError(t, Forward(t.Context(), target, master, []finding.Finding{{Kind: finding.DamagedObjects}}))
	require.Contains(t, kindsIn(t, Site{Repository: target}), finding.DamagedObjects)
	require.Empty(t, Ask(t.Context(), target), "damage that came back to the master would keep itself alive")

	require.NoError(t, Forward(t.Context(), target, master, nil))
	require.Empty(t, kindsIn(t, Site{Repository: target}))
}

func TestAReportOfDamageElsewhereEndsWithItsEpoch(t *testing.T) {
	target := backend.Dir(t.TempDir())
	found := []finding.Finding{{Kind: finding.DamagedRepository}}
	require.NoError(t, ElsewhereOf(t.Context(), found, target, 1).Forward(t.Context(), target))
	for epoch, want := range map[int]kinds{1: {DamagedElsewhere}, 2: nil} {
		newest := &history.Entry{Name: history.Name{Epoch: epoch}}
		require.Equal(t, want, kindsIn(t, Site{Repository: target, Newest: newest}), "epoch %d", epoch)
	}
}
