package incremental

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/internal/fault"
)

// problem returns what a monitor finds in the sample of the blobs.
func (w *blobWorld) problem() error {
	w.t.Helper()
	incs := incrementsOf(w.t, w.repo)
	return hints.CheckSample(w.t.Context(), w.repo, *incs[len(incs)-1].Entry)
}

// findingIn returns the finding of a kind that a repository has recorded, or the zero Finding.
func findingIn(t testing.TB, repo backend.Dir, kind finding.Kind) finding.Finding {
	t.Helper()
	record := hints.OpenFindings(t.Context(), "", repo)
	require.NoError(t, record.Err())
	f, _ := record.Get(kind)
	return f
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
		unsaved := findingIn(t, w.repo, finding.UnsavedBlobs).Err()
		require.ErrorContains(t, unsaved, err.Error())
		require.Contains(t, fault.Next(unsaved), "--skip-missing-blobs")
	}
	w.backup(w.blobs, func(o *BackupOptions) { o.Blobs.SkipMissing = true })
	require.Zero(t, findingIn(t, w.repo, finding.UnsavedBlobs), "a person has given it up")
	require.NoError(t, w.problem())
}
