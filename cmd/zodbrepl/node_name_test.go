package main

import (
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
