package incremental

import (
	"bytes"
	"os"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testkit"
)

// listOf is an increment that names n blobs.
func listOf(t *testing.T, dir backend.Dir, n int) Increment {
	t.Helper()
	var b bytes.Buffer
	w := blob.NewWriter(&b)
	for i := range n {
		require.NoError(t, w.Write(blob.Blob{ID: blob.ID{OID: filestorage.OID(i + 1), TID: 1}, Size: 2}))
	}
	require.NoError(t, w.Close())
	list := &history.BlobList{File: "2024-05-06-07-08-09.blobs", SHA256: history.HashOf(b.Bytes()), Count: w.Count,
		Bytes: w.Bytes}
	writeFile(t, dir.Path(list.File), b.String())
	return Increment{Entry: &history.Record{Entry: &history.Entry{Data: &history.Data{Blobs: list}}}}
}

func TestManyBlobsDoNotStayInMemory(t *testing.T) {
	many := testkit.Size(50_000, 200_000)
	dir := backend.Dir(t.TempDir())
	inc := listOf(t, dir, many)
	heap := func() uint64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	base, most := heap(), uint64(0)
	n := 0
	for b, err := range Blobs(t.Context(), dir, inc) {
		require.NoError(t, err)
		n++
		require.EqualValues(t, n, b.OID, "they are sorted")
		if n%(many/10) == 0 {
			most = max(most, heap())
		}
	}
	require.Equal(t, many, n)
	require.Less(t, most, base+1<<20)
}

func TestAListOfBlobsThatIsNotTheOneOfItsEntry(t *testing.T) {
	other := backend.Dir(t.TempDir())
	listOf(t, other, 10)
	for _, tt := range []struct {
		name string
		do   func(t *testing.T, path string)
		kind error
	}{
		{"it is missing", func(t *testing.T, path string) { require.NoError(t, os.Remove(path)) }, fault.Gap},
		{"it is empty", func(t *testing.T, path string) { require.NoError(t, os.Truncate(path, 0)) }, fault.Corrupt},
		{"it is cut", func(t *testing.T, path string) { require.NoError(t, os.Truncate(path, 40)) }, fault.Corrupt},
		{"it is longer", func(t *testing.T, path string) { appendTo(t, path, "x") }, fault.Corrupt},
		{"it is another", func(t *testing.T, path string) {
			b, err := os.ReadFile(other.Path("2024-05-06-07-08-09.blobs"))
			require.NoError(t, err)
			writeFile(t, path, string(b))
		}, fault.Corrupt},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := newWorld(t)
			w.data = realFile(t, "blobs.fs")
			w.backup()
			list := names(t, w.repo, blobsExt)[0]
			tt.do(t, w.repo.Path(list))
			for _, quick := range []bool{true, false} {
				_, err := Verify(t.Context(), w.repo, VerifyOptions{Quick: quick})
				require.ErrorIs(t, err, tt.kind)
				require.ErrorContains(t, err, list)
				require.NotEmpty(t, fault.Next(err))
			}
		})
	}
}
