package standby_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/blob"
	"zodbrepl/restore/standby"
)

// A blob whose list is lost would never be removed.
func TestBlobsThatAreRetiredInOneSecondAreAllListed(t *testing.T) {
	data, at := filepath.Join(t.TempDir(), "Data.fs"), time.Unix(1700000000, 0)
	require.NoError(t, os.WriteFile(data, nil, 0o644))
	first, second := blob.Blob{ID: blob.ID{OID: 1, TID: 1}}, blob.Blob{ID: blob.ID{OID: 2, TID: 2}}
	for _, list := range [][]blob.Blob{{first}, {second}, nil} {
		require.NoError(t, standby.Retire(data, at, blob.Each(list)))
	}
	lists, err := filepath.Glob(data + ".zodbrepl-packed-*")
	require.NoError(t, err)
	var listed []blob.ID
	for _, list := range lists {
		f, err := os.Open(list)
		require.NoError(t, err)
		defer f.Close()
		for b, err := range blob.Read(f) {
			require.NoError(t, err)
			listed = append(listed, b.ID)
		}
	}
	require.Equal(t, []blob.ID{first.ID, second.ID}, listed)
}
