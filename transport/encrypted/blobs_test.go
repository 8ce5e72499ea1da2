package encrypted

import (
	"crypto/sha256"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
)

func storeBlob(t *testing.T, in site, oid filestorage.OID, content []byte) blob.Blob {
	b := blob.Blob{ID: blob.ID{OID: oid, TID: 1}, Size: int64(len(content)), SHA256: sha256.Sum256(content)}
	in.plant(t, blob.Store.Path(b.OID, b.TID), content)
	return b
}

func putBlobs(t *testing.T, p backend.Place, from site, blobs ...blob.Blob) error {
	return p.PutBlobs(t.Context(), blob.Each(blobs), from.Dir, nil)
}

func TestABlobIsVerifiedAndReplacesOnlyADamagedOne(t *testing.T) {
	for _, size := range []int{1, smallBlob + 1, inMemory + 1} {
		s, content, name := newSite(t), testkit.Noise(size), blob.Store.Path(1, 1)
		from := s.sibling(t)
		b := storeBlob(t, from, 1, content)
		other := b
		other.SHA256[0]++
		require.ErrorIs(t, putBlobs(t, s.writer(), from, other), fault.Corrupt)
		require.NoFileExists(t, s.Path(name))

		require.NoError(t, putBlobs(t, s.writer(), from, b))
		before := s.stored(t)
		require.NoError(t, putBlobs(t, s.writer(), from, b))
		require.Equal(t, before, s.stored(t))

		whole := before[name]
		write(t, s.writer(), name, make([]byte, size))
		for _, damaged := range [][]byte{s.stored(t)[name], whole[:len(whole)-1], make([]byte, len(whole))} {
			s.plant(t, name, damaged)
			require.NoError(t, putBlobs(t, s.writer(), from, b))
			requireFile(t, s.reader(), name, content)
		}
		require.FileExists(t, s.Path(name+".2.quarantine"))
	}
}

func TestOnlyAbandonedUploadsOfBlobsAreRemoved(t *testing.T) {
	s := newSite(t)
	from := s.sibling(t)
	write(t, s.writer(), entryName, nil)
	s.plant(t, "blobs/tmp/old.tmp", nil)
	s.plant(t, "blobs/tmp/running.tmp", nil)
	require.NoError(t, os.Chtimes(s.Path("blobs/tmp/old.tmp"), time.Time{}, time.Now().Add(-2*abandoned)))
	require.NoError(t, putBlobs(t, s.writer(), from, storeBlob(t, from, 1, nil)))
	require.NoFileExists(t, s.Path("blobs/tmp/old.tmp"))
	require.FileExists(t, s.Path("blobs/tmp/running.tmp"))
}
