package incremental

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
)

func TestAListOfBlobsThatIsNotTheOneOfItsEntry(t *testing.T) {
	var other strings.Builder
	list := blob.NewWriter(&other)
	for oid := range filestorage.OID(10) {
		require.NoError(t, list.Write(blob.Blob{ID: blob.ID{OID: oid + 1, TID: 1}, Size: 2}))
	}
	require.NoError(t, list.Close())
	for _, tt := range []struct {
		name string
		do   func(t *testing.T, path string)
		kind error
	}{
		{"it is missing", func(t *testing.T, path string) { require.NoError(t, os.Remove(path)) }, fault.Gap},
		{"it is empty", func(t *testing.T, path string) { require.NoError(t, os.Truncate(path, 0)) }, fault.Corrupt},
		{"it is cut", func(t *testing.T, path string) { require.NoError(t, os.Truncate(path, 40)) }, fault.Corrupt},
		{"it is longer", func(t *testing.T, path string) { appendTo(t, path, "x") }, fault.Corrupt},
		{"it is another", func(t *testing.T, path string) { writeFile(t, path, other.String()) }, fault.Corrupt},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := newWorld(t)
			w.data = realFile(t, "blobs.fs")
			w.backup()
			list := names(t, w.repo, layout.BlobsExt)[0]
			tt.do(t, w.repo.Path(list))
			for _, quick := range []bool{true, false} {
				_, err := verify.Repository(t.Context(), w.repo, verify.Options{Quick: quick})
				require.ErrorIs(t, err, tt.kind)
				require.ErrorContains(t, err, list)
				require.NotEmpty(t, fault.Next(err))
			}
		})
	}
}
