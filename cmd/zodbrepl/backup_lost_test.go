package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/internal/sys/crashpoint"
)

// A new history would be refused by every target.
func TestARepositoryThatIsLostAsABackupStartsContinuesTheHistoryOfItsTarget(t *testing.T) {
	dir := t.TempDir()
	data, repo, target := filepath.Join(dir, "Data.fs"), filepath.Join(dir, "repo"), filepath.Join(dir, "target")
	require.NoError(t, os.Mkdir(repo, 0o755))
	require.NoError(t, os.Mkdir(target, 0o755))
	backup := []string{"zodbrepl", "backup", "-f", data, "-r", repo, "--ship", target}
	require.NoError(t, grow(data, true, 2, 300, "", false))
	require.NoError(t, execute(t.Context(), backup, io.Discard, io.Discard))
	require.NoError(t, grow(data, false, 1, 300, "", false))

	lose := sync.OnceFunc(func() {
		require.NoError(t, os.Rename(repo, repo+".lost"))
		require.NoError(t, os.Mkdir(repo, 0o755))
	})
	ctx := crashpoint.WithWrapper(t.Context(), func(opened filestorage.Reader) filestorage.Reader {
		lose()
		return opened
	})
	var errs strings.Builder
	require.NoError(t, execute(ctx, backup, io.Discard, &errs))
	require.Contains(t, errs.String(), "it continues the history that a target holds")
	recovered := filepath.Join(dir, "recovered.fs")
	zodbrepl(t, "recover", "-r", target, "-o", recovered)
	require.True(t, same(t, data, recovered))
}
