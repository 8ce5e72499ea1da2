package main

import (
	"io"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
)

func TestANameWaitsForTheLocksOfOtherRuns(t *testing.T) {
	repo, target, data := backend.Dir(t.TempDir()), backend.Dir(t.TempDir()), filepath.Join(t.TempDir(), "Data.fs")
	require.Zero(t, runGrow([]string{"grow", "-create", data}, io.Discard, io.Discard))
	backUp := func(more ...string) int {
		return run(append([]string{"zodbrepl", "backup", "-f", data, "-r", string(repo), "--target", string(target)},
			more...), io.Discard, io.Discard)
	}
	require.Zero(t, backUp())
	shipLock, err := filepath.Glob(repo.Path("zodbrepl.ship-*.lock"))
	require.NoError(t, err)
	for _, path := range []string{repo.Path("zodbrepl.live.lock"), repo.Path("zodbrepl.lock"), shipLock[0]} {
		name := filepath.Base(path)
		lock, err := backend.LockFile(t.Context(), path, "a test")
		require.NoError(t, err)
		require.Equal(t, 75, backUp("--name", name, "--timeout", "1ms"), name)
		time.AfterFunc(200*time.Millisecond, func() { lock.Close() })
		require.Zero(t, backUp("--name", name, "--timeout", "10m"), name)
		names, err := repository.ReadNames(t.Context(), target)
		require.NoError(t, err)
		require.Len(t, repository.FindNames(names, name), 1)
	}
}
