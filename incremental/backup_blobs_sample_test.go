package incremental

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/blob"
	"zodbrepl/internal/fault"
)

// problem returns what a monitor finds.
func (w *blobWorld) problem() error {
	w.t.Helper()
	incs := incrementsOf(w.t, w.repo)
	return FindBlobProblem(w.t.Context(), w.repo, *incs[len(incs)-1].Entry)
}

func TestABackupNoticesThatTheRepositoryHasLostItsBlobs(t *testing.T) {
	w := newBlobWorld(t)
	w.commit(5, 6)
	w.commit(7)
	require.Empty(t, w.logged())
	require.NoError(t, w.problem())
	blobs, away := w.repo.Path("blobs"), w.repo.Path("away")
	require.NoError(t, os.Rename(blobs, away)) // a disk that is not mounted
	require.ErrorIs(t, w.problem(), fault.Gap)

	w.commit(8)
	require.Contains(t, w.logged(), "backup --full --blobs", "it brings a new directory")
	for range 16 { // twice the size of a sample
		w.commit(8)
		require.Empty(t, w.logged(), "cron mails each warning")
		require.ErrorIs(t, w.problem(), fault.Gap)
	}

	require.NoError(t, os.RemoveAll(blobs)) // mounted again, above the new directory
	require.NoError(t, os.Rename(away, blobs))
	require.ErrorIs(t, w.problem(), fault.Gap)

	w.logged(full)
	require.NoError(t, w.problem())
	w.complete()
}

func TestABackupThatFailsForMissingBlobsIsAProblemUntilOneIsMade(t *testing.T) {
	w := newBlobWorld(t)
	w.commit(5)
	w.backup(w.blobs)
	id := blob.ID{OID: 6, TID: w.commit(6)}
	require.NoError(t, os.Remove(w.file(id)))
	for range 2 {
		_, err := w.try(w.blobs)
		require.ErrorIs(t, err, fault.Corrupt)
		require.ErrorContains(t, w.problem(), err.Error())
		require.Contains(t, fault.Next(w.problem()), "--skip-missing-blobs")
	}
	w.backup(w.blobs, func(o *BackupOptions) { o.Blobs.SkipMissing = true })
	require.NoError(t, w.problem(), "a person has given it up")
}
