package damagereport

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
)

func TestARetiredStandbyThatStillRunsReportsItsDamageAgain(t *testing.T) {
	ctx, repo := t.Context(), backend.Dir(t.TempDir())
	status := repository.StandbyStatus{Node: "id", Data: filepath.Join(t.TempDir(), "Data.fs")}
	damage := finding.New(finding.DamagedObjects, finding.Broad, status.Data, errors.New("it is damaged"))
	require.NoError(t, finding.Open(ctx, status.Data, nil).Add(ctx, damage))

	var standby Standby
	require.NoError(t, standby.Report(ctx, repo, status))
	require.NoError(t, DropStandby(ctx, repo, status.Node))
	require.NoFileExists(t, repo.Path("standby/id.damage"))

	status.Position++
	require.NoError(t, standby.Report(ctx, repo, status))
	require.FileExists(t, repo.Path("standby/id.damage"))
}
