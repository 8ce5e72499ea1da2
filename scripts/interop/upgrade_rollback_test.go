//go:build interop

package interop

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/browse/graph/graphtest"
	"zodbrepl/scripts/interop/built"
)

func TestFindSearchesARollbackOfAnEarlierRelease(t *testing.T) {
	testkit.Long(t, "it builds a release from the history")
	t.Parallel()
	program := built.Release(t, root, "cbb7f2e")
	dir := t.TempDir()
	data, repo := filepath.Join(dir, "Data.fs"), mkdir(t, dir, "repo")
	config := filepath.Join(dir, "zodbrepl.yaml")
	require.NoError(t, os.WriteFile(config, []byte("data: "+data+"\nrepository: "+repo+"\n"), 0o600))
	old := func(args ...string) {
		out, err := exec.Command(program, append(args, "--config", config)...).CombinedOutput()
		require.NoError(t, err, "%s", out)
	}

	g, err := fixtures.Create(data, fixtures.Options{NoSync: true})
	require.NoError(t, err)
	reopen := func() {
		g, err = fixtures.Open(data, fixtures.Options{NoSync: true})
		require.NoError(t, err)
	}
	defer func() { g.Close() }()
	add := func(name string, oid filestorage.OID) {
		_, err := g.Commit("editor", "", graphtest.Mapping(0, name, oid), graphtest.Item(oid, "title", name))
		require.NoError(t, err)
	}

	add("first", 1)
	add("kept", 2)
	old("backup")
	require.NoError(t, g.Pack(g.LastTID()))
	old("backup")
	require.NotContains(t, zodbrepl(t, "find", "first", "--config", config), "rollback")

	to := g.LastTID()
	snapshot, err := os.ReadFile(data)
	require.NoError(t, err)
	add("recovered-away", 3)
	old("backup")
	require.NoError(t, g.Close())
	old("recover", "--in-place", "--at", to.String())

	reopen()
	add("replaced-away", 3)
	old("backup")
	require.NoError(t, g.Close())
	require.NoError(t, os.WriteFile(data, snapshot, 0o600))
	reopen()
	add("later", 3)
	old("backup", "--replaced")

	require.Contains(t, zodbrepl(t, "find", "away", "--config", config),
		"2 items found: 0 current, 0 deleted, 2 undone by a rollback")
}
