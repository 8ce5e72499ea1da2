package restore_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
)

// withPresentBlob returns a site that has lost its Data.fs and kept its blobs, and one of those with its path.
func withPresentBlob(t *testing.T) (*blobSite, blob.ID, string) {
	s := newBlobSite(t)
	id := blob.ID{OID: 5002, TID: s.commit(5001, 5002, 5003)}
	s.backup()
	_, err := s.recover()
	require.NoError(t, err)
	require.NoError(t, os.Remove(s.out))
	return s, id, filepath.Join(s.dir, filestorage.Bushy.Path(id.OID, id.TID))
}

func replaceFile(t *testing.T, path string, content []byte) {
	require.NoError(t, os.Remove(path))
	require.NoError(t, os.WriteFile(path, content, 0o440))
}

func zerosFor(id blob.ID) []byte { return make([]byte, len(restoretest.BlobContent(id))) }

var waysToRecover = map[string]func(*restore.RecoverOptions){
	"a Data.fs":   func(*restore.RecoverOptions) {},
	"deep":        func(o *restore.RecoverOptions) { o.Blobs.Deep = true },
	"links":       func(o *restore.RecoverOptions) { o.Blobs.Link = true },
	"if missing":  func(o *restore.RecoverOptions) { o.IfMissing = true },
	"blobs alone": func(o *restore.RecoverOptions) { o.Output = "" },
}

func TestADamagedBlobOfTheRightSizeIsReplaced(t *testing.T) {
	for name, way := range waysToRecover {
		t.Run(name, func(t *testing.T) {
			s, id, path := withPresentBlob(t)
			replaceFile(t, path, zerosFor(id))
			res, err := s.recover(way)
			require.NoError(t, err)
			restoretest.RequireBlobs(t, s.G.Path(), s.dir)
			require.FileExists(t, path+".quarantine")
			require.EqualValues(t, 3, res.Blobs)
			require.Zero(t, res.UnreadBlobs)
			require.NoError(t, blob.CheckComplete(s.dir))
		})
	}
}

func TestADamagedBlobWithADamagedBackupFailsTheRecovery(t *testing.T) {
	for name, way := range waysToRecover {
		t.Run(name, func(t *testing.T) {
			s, id, path := withPresentBlob(t)
			replaceFile(t, path, zerosFor(id))
			replaceFile(t, s.Repo.Path(blob.Store.Path(id.OID, id.TID)), zerosFor(id))
			_, err := s.recover(way)
			require.ErrorIs(t, err, fault.Corrupt)

			require.NoError(t, os.RemoveAll(s.out))
			require.NoError(t, os.Remove(path))
			_, err = s.recover(way)
			require.ErrorIs(t, err, fault.Corrupt, "also if the directory does not have it")
		})
	}
}

func TestABlobIsNotReplacedByItsBeginning(t *testing.T) {
	for name, way := range waysToRecover {
		t.Run(name, func(t *testing.T) {
			s, id, path := withPresentBlob(t)
			whole := append(restoretest.BlobContent(id), ", and the rest"...)
			replaceFile(t, path, whole)
			_, err := s.recover(way)
			require.ErrorIs(t, err, fault.Corrupt)
			require.ErrorContains(t, err, path)
			got, err := os.ReadFile(path)
			require.NoError(t, err)
			require.Equal(t, whole, got)
		})
	}
}

func TestAServerCanStartWhileThePresentBlobsAreCompared(t *testing.T) {
	s, id, path := withPresentBlob(t)
	replaceFile(t, path, zerosFor(id))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err := s.recoverIn(crashpoint.With(ctx, func(point string) {
		if point != "comparing blobs" {
			return
		}
		require.FileExists(t, s.out+".index")
		lock, err := filestorage.AcquireLock(s.out)
		require.NoError(t, err)
		require.NoError(t, lock.Release())
		require.NoFileExists(t, path+".quarantine")
		cancel()
	}))
	require.ErrorIs(t, err, context.Canceled)
	require.Contains(t, fault.Kept(err), "is recovered")
	require.Contains(t, fault.Next(err), "--blobs "+s.dir)
}
