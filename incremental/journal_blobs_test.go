package incremental

import (
	"errors"
	"io/fs"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/journal"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/verify"
)

// storeBlobs stores the blobs that are named behind an increment, and returns the position up to which they are.
func (w *blobWorld) storeBlobs(behind repository.Increment) (blobs []blob.Blob, to filestorage.Extent, err error) {
	f, closer, err := filestorage.Open(w.data)
	require.NoError(w.t, err)
	defer closer.Close()
	to, err = f.Committed(w.t.Context(), behind.End)
	require.NoError(w.t, err)
	o := BlobOptions{Directory: w.dir}
	blobs, err = StoreBlobs(w.t.Context(), w.repo, o, f, behind.End, to.End)
	return blobs, to, err
}

// writeJournal does what a live backup does with the commits behind the last increment.
func (w *blobWorld) writeJournal() {
	w.t.Helper()
	incs := incrementsOf(w.t, w.repo)
	last := incs[len(incs)-1]
	blobs, to, err := w.storeBlobs(last)
	require.NoError(w.t, err)
	data, err := os.ReadFile(w.data)
	require.NoError(w.t, err)
	enc, content, err := journal.Begin(journal.Header{Lineage: last.Entry.Lineage, Entry: last.Entry.Ref(),
		Boundary: last.Entry.Data.Boundary})
	require.NoError(w.t, err)
	content = enc.Append(content, journal.Frame{Start: last.End, End: to.End, Last: to.Last,
		Raw: data[last.End:to.End], Blobs: blobs})
	require.NoError(w.t, w.repo.Extend(w.t.Context(), journal.Name(last.Entry.Name), 0, content))
}

func TestTheIncrementBehindAJournalReadsNoBlobAgain(t *testing.T) {
	w := newBlobWorld(t)
	w.commit(5)
	w.backup(w.blobs)
	w.commit(7, 6)
	ids := []blob.ID{{OID: 8, TID: w.commit(8)}}
	w.writeJournal()
	res, err := verify.Repository(t.Context(), w.repo, verify.Options{})
	require.NoError(t, err)
	require.Empty(t, res.Warnings, "the journal names them")
	_, err = w.orphans()
	require.NoError(t, err)

	writeFile(t, w.file(ids[0]), "other bytes, which would be noticed")
	require.Equal(t, "delta", w.backup(w.blobs).Action)
	w.complete()
}

func TestAJournalLeavesBlobsToAnIncrement(t *testing.T) {
	for name, do := range map[string]func(w *blobWorld, path string) error{
		"that are missing":   func(_ *blobWorld, path string) error { return os.Remove(path) },
		"that are large":     func(_ *blobWorld, path string) error { return os.Truncate(path, MaxJournalBlobs) },
		"without directory":  func(w *blobWorld, _ string) error { w.dir = ""; return nil },
		"that are unmounted": func(w *blobWorld, _ string) error { return os.RemoveAll(w.dir) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newBlobWorld(t)
			w.commit(5)
			w.backup(w.blobs)
			tid := w.commit(5, 6)
			require.NoError(t, do(w, w.file(blob.ID{OID: 6, TID: tid})))
			incs := incrementsOf(t, w.repo)
			_, _, err := w.storeBlobs(incs[len(incs)-1])
			require.Error(t, err)
			_, err = os.Stat(w.repo.Path(blob.Store.Path(5, tid)))
			require.True(t, errors.Is(err, fs.ErrNotExist), "nothing was copied")
		})
	}
}

func TestAJournalHasTheBlobsOfEncryptedRecords(t *testing.T) {
	w := newBlobWorld(t)
	w.commit(5)
	w.backup(w.blobs)
	tid, err := w.g.Commit("", "", fixtures.Record{OID: 6, Data: []byte(".ea blob")},
		fixtures.Record{OID: 7, Data: []byte(".ea page")})
	require.NoError(t, err)
	w.write(blob.ID{OID: 6, TID: tid})
	blobs, _, err := w.storeBlobs(incrementsOf(t, w.repo)[0])
	require.NoError(t, err)
	require.Len(t, blobs, 1)
	require.Equal(t, blob.ID{OID: 6, TID: tid}, blobs[0].ID)
}
