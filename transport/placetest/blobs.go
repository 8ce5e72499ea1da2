package placetest

import (
	"bytes"
	"crypto/sha256"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/fault"
)

// repositoryOf returns a repository that has blobs of these sizes, and their list.
func repositoryOf(t *testing.T, sizes ...int) (backend.Dir, []blob.Blob) {
	t.Helper()
	dir := backend.Dir(t.TempDir())
	var blobs []blob.Blob
	for i, size := range sizes {
		content := bytes.Repeat([]byte{byte(i), 1, 2, 3, 5, 8, 13}, size/7+1)[:size]
		b := blob.Blob{ID: blob.ID{OID: filestorage.OID(250 + i), TID: 3}, Size: int64(size),
			SHA256: sha256.Sum256(content)}
		path := dir.Path(blob.Store.Path(b.OID, b.TID))
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(t, os.WriteFile(path, content, 0o444))
		blobs = append(blobs, b)
	}
	return dir, blobs
}

func (p Place) hasBlobs(t *testing.T, blobs []blob.Blob) {
	t.Helper()
	store := blob.In(p)
	if p.plain() {
		store = blob.In(backend.Dir(p.Dir))
	}
	for _, b := range blobs {
		require.NoError(t, blob.Check(t.Context(), store, b))
	}
}

func contractBlobs(t *testing.T, p Place) {
	from, blobs := repositoryOf(t, 0, 1, 500, 40<<10, 64<<10, 64<<10+1, p.sizes()[1], 7, 8, 9)
	total := int64(0)
	for _, b := range blobs {
		total += b.Size
	}
	var sent atomic.Int64
	progress := func(n int64) { sent.Add(n) }
	require.NoError(t, p.PutBlobs(t.Context(), blob.Each(blobs), from, progress))
	require.Equal(t, total, sent.Load())
	p.hasBlobs(t, blobs)
	same := notWrittenAgain(t, p, blob.Store.Path(blobs[6].OID, 3))
	lose(t, p, blob.Store.Path(blobs[5].OID, 3))
	require.NoError(t, p.PutBlobs(t.Context(), blob.Each(blobs), from, nil))
	p.hasBlobs(t, blobs)
	same()

	for _, b := range blobs[4:6] { // damaged there
		if !p.onDisk() {
			mustWrite(t, p, blob.Store.Path(b.OID, b.TID), []byte("short"))
			require.NoError(t, p.PutBlobs(t.Context(), blob.Each(blobs), from, nil))
			continue
		}
		for _, kept := range []string{".quarantine", ".2.quarantine"} {
			path := p.path(blob.Store.Path(b.OID, b.TID))
			require.NoError(t, os.Remove(path))
			require.NoError(t, os.WriteFile(path, []byte("short"), 0o600))
			require.NoError(t, p.PutBlobs(t.Context(), blob.Each(blobs), from, nil))
			if p.plain() {
				require.FileExists(t, path+kept)
			}
		}
	}
	p.hasBlobs(t, blobs)
}

func contractBlobsOdd(t *testing.T, p Place) {
	for _, size := range []int{100, 100 << 10} {
		from, blobs := repositoryOf(t, size, size, size)
		path := from.Path(blob.Store.Path(blobs[1].OID, 3))
		content, err := os.ReadFile(path)
		require.NoError(t, err)
		content[50]++
		require.NoError(t, os.Remove(path))
		err = p.PutBlobs(t.Context(), blob.Each(blobs), from, nil)
		require.ErrorIs(t, err, fault.Gap)
		require.ErrorContains(t, err, blobs[1].OID.String())
		require.NoError(t, os.WriteFile(path, content, 0o444))
		err = p.PutBlobs(t.Context(), blob.Each(blobs), from, nil)
		require.ErrorIs(t, err, fault.Corrupt)
		absent(t, p, blob.Store.Path(blobs[1].OID, 3))
		p.hasBlobs(t, blobs[:1])
		for _, b := range blobs {
			lose(t, p, blob.Store.Path(b.OID, b.TID))
		}
	}
}
