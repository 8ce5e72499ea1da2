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
	backup := []string{"zodbrepl", "backup", "-f", data, "-r", repo, "--target", target}
	require.NoError(t, grow(data, true, 2, 300, "", false))
	require.NoError(t, execute(hostContext(t), backup, io.Discard, io.Discard))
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

// The backup that fails has continued the log, with the first and the last entry of the target's chain and no file.
func TestALostRepositoryIsCriticalUntilABackupSucceeds(t *testing.T) {
	s := newNightly(t, "directory", "targets: ['WRITE']")
	s.nights(1, 1, "backup --full")
	s.nights(3, 1, "backup")
	for _, lost := range []string{"repo", s.blobs} {
		require.NoError(t, os.Rename(lost, lost+".lost"))
		require.NoError(t, os.Mkdir(lost, 0o750))
	}
	require.NoError(t, os.WriteFile(filepath.Join(s.blobs, ".layout"), []byte("bushy"), 0o600))
	s.upload(99, "an upload before the other blobs are back")
	s.run(4, "backup")

	require.Contains(t, s.run(2, "check"), "is missing from the newest chain")

	s.run(0, "recover -r READ --blobs "+s.blobs)
	s.run(0, "backup")
	require.NotContains(t, s.run(1, "check"), "is missing from the newest chain")
}
