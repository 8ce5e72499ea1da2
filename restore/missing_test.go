package restore_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
)

// A server may create Data.fs between the caller's check and the lock.
func TestIfMissingLeavesAnOutputThatHasAppeared(t *testing.T) {
	v := restoretest.NewVault(t)
	v.Commit(1)
	older := v.Bytes()
	v.Commit(1)
	v.Backup()
	output := filepath.Join(t.TempDir(), "Data.fs")
	require.NoError(t, os.WriteFile(output, older, 0o600))
	res, err := restore.Recover(t.Context(), restore.RecoverOptions{Source: v.Repo, Output: output, IfMissing: true})
	require.NoError(t, err)
	require.Equal(t, restore.SkippedExists, res.Skipped)
	restoretest.RequireSame(t, older, restoretest.Read(t, output))
}
