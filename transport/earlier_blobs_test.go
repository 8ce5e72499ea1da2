package transport

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
)

// No list has these blobs as stored: their chain had ended when the first backup with a blob directory copied them.
func TestTheBlobsOfAChainThatEndedBeforeBlobsWereBackedUpAreShipped(t *testing.T) {
	m, dir, relayed := newMaster(t), t.TempDir(), t.TempDir()
	blobs := filepath.Join(t.TempDir(), "blobs")
	relay := func() {
		_, err := Ship(t.Context(), ShipOptions{Repository: backend.Dir(dir), Targets: []string{relayed}, All: true})
		require.NoError(t, err)
	}
	old := restoretest.CommitBlobs(t, m.g, blobs, 5001, 5002)
	m.backup()
	require.NoError(t, m.g.Pack(restoretest.CommitBlobs(t, m.g, blobs, 5001)))
	require.Equal(t, "full", m.backup().Action)
	m.ship(dir)
	relay()
	newestOnly := ShipOptions{Repository: m.repo, Targets: []string{t.TempDir()}}
	_, err := Ship(t.Context(), newestOnly)
	require.NoError(t, err)

	m.backup(func(o *incremental.BackupOptions) { o.Blobs.Directory = blobs })
	fresh := t.TempDir()
	m.ship(dir, fresh)
	relay()
	for _, target := range []string{dir, fresh, relayed} {
		m.same(target)
		out := t.TempDir()
		o := restore.RecoverOptions{Source: backend.Dir(target), At: catalog.MomentAt(old),
			Output: filepath.Join(out, "Data.fs"), Blobs: restore.BlobOptions{Directory: filepath.Join(out, "blobs")}}
		_, err := restore.Recover(t.Context(), o)
		require.NoError(t, err)
		restoretest.RequireBlobs(t, o.Output, o.Blobs.Directory)
	}
	require.LessOrEqual(t, m.cost(dir).calls.Load(), int64(3), "nothing is new")

	_, err = Ship(t.Context(), newestOnly)
	require.NoError(t, err)
	stored, err := filepath.Glob(filepath.Join(newestOnly.Targets[0], "blobs", "??", "*"))
	require.NoError(t, err)
	require.Len(t, stored, 2, "a target without the earlier chain does not get its blob")

	t.Run("stored by a release that left no mark", func(t *testing.T) {
		require.NoError(t, os.RemoveAll(m.repo.Path("zodbrepl.earlier-blobs")))
		target := t.TempDir()
		m.ship(target)
		m.same(target)
	})
}
