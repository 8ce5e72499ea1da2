package diff_test

import (
	"crypto/sha256"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/backend/readtest"
	"zodbrepl/restore/diff"
)

func TestNoWrongBitReachesTheFileOfDivergedBytes(t *testing.T) {
	g, err := fixtures.Create(filepath.Join(t.TempDir(), "Data.fs"), fixtures.Options{NoSync: true})
	require.NoError(t, err)
	defer g.Close()
	last, err := g.Commit("", "", fixtures.Record{OID: 1, Data: make([]byte, 200<<10)})
	require.NoError(t, err)
	f, err := os.Open(g.Path())
	require.NoError(t, err)
	defer f.Close()
	d := diff.Diverged{Data: g.Path()}
	d.Position, d.LastTID = g.Size(), last
	_, err = g.Commit("", "", fixtures.Record{OID: 2, Data: make([]byte, 100<<10)})
	require.NoError(t, err)
	saved := map[[sha256.Size]byte]bool{}
	readtest.EachWrongBit(filestorage.OSFile{File: f}, func(r readtest.Source) {
		data, err := filestorage.NewFile(r, g.Path())
		if err != nil {
			return
		}
		if path, err := diff.KeepDiverged(t.Context(), data, d, g.Size()); err == nil {
			content, err := os.ReadFile(path)
			require.NoError(t, err)
			saved[sha256.Sum256(content)] = true
			require.NoError(t, os.Remove(path))
		}
	})
	require.Len(t, saved, 1)
}
