package objects_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/fixtures"
)

func TestAPackedFileMustHaveTheRoot(t *testing.T) {
	for oid, missing := range map[filestorage.OID]int64{0: 0, 1: 1} {
		g, err := fixtures.Create(filepath.Join(t.TempDir(), "Data.fs"), fixtures.Options{NoSync: true})
		require.NoError(t, err)
		defer g.Close()
		for range 2 {
			_, err = g.Commit("", "", fixtures.Record{OID: oid, Data: []byte("\x80\x03cm\nC\n.\x80\x03N.")})
			require.NoError(t, err)
		}
		require.NoError(t, g.Pack(g.LastTID()))
		f, closer, err := filestorage.Open(g.Path())
		require.NoError(t, err)
		defer closer.Close()
		report, err := objects.Check(t.Context(), f, g.Size(), objects.Options{})
		require.NoError(t, err)
		require.Equal(t, missing, report.Missing)
	}
}
