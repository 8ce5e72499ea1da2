package main

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

func TestCommandsAtTheSameTimeSignWithTheirOwnNodeNames(t *testing.T) {
	for _, name := range []string{"bms1", "bms2", "bms3"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			data, repo := filepath.Join(t.TempDir(), "Data.fs"), t.TempDir()
			for n := range 5 {
				require.NoError(t, grow(data, n == 0, 1, 100, "", false))
				success(t, "backup", "-f", data, "-r", repo, "--node-name", name)
			}

			entry, err := repository.ReadLog(backend.Dir(repo)).Read(t.Context(), history.Name{Epoch: 1, Number: 5})
			require.NoError(t, err)
			require.Equal(t, name, entry.Host)
			require.Empty(t, os.Getenv("ZODBREPL_NODE_NAME"))
		})
	}
}

func TestAClockThatIsNoTimeIsRefused(t *testing.T) {
	t.Setenv("ZODBREPL_NOW", "noon")
	require.Contains(t, said(t, 1, "list -r "+t.TempDir()), `ZODBREPL_NOW: "noon" is not an RFC 3339 time`)
}

func TestRepozoHealsFromTheTargetsThatItsNodeHasShippedTo(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("ZODBREPL_NODE_NAME", "bms1")
	require.NoError(t, errors.Join(os.Mkdir("repo", 0o755), os.Mkdir("share", 0o755)))
	for n := range 2 {
		require.NoError(t, grow("Data.fs", n == 0, 1, 100, "", false))
		said(t, 0, "repozo -B -z -f Data.fs -r repo")
	}
	said(t, 0, "ship -r repo --target share")
	deltas, err := filepath.Glob("repo/*.deltafsz")
	require.NoError(t, err)
	require.NoError(t, os.Remove(deltas[0]))

	said(t, 0, "repozo -B -z -f Data.fs -r repo")
	require.FileExists(t, deltas[0])
}
