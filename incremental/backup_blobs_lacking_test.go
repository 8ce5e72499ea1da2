package incremental

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/internal/idlist"
)

// Earlier releases listed a blob for every back pointer of a blob in repozo's increments. Such a list must not stop
// the backups.
func TestAListedBlobOfAnUndoThatLeadsToADeletionIsNotMissing(t *testing.T) {
	w := newBlobWorld(t)
	w.commit(5)
	var listed idlist.List
	for range 3 { // undo, redo, undo
		txn := w.g.Begin("", "", nil)
		txn.BackTo(5)
		require.NoError(t, txn.Vote())
		tid, err := txn.Finish()
		require.NoError(t, err)
		listed.Add(blob.ID{OID: 5, TID: tid})
	}
	var missing []int
	b := &backup{live: w.data, BackupOptions: BackupOptions{Moved: func() {}}}
	require.NoError(t, b.findLacking(t.Context(), &listed, func(i int, _ filestorage.Transaction,
		_ filestorage.Record) error {
		missing = append(missing, i)
		return nil
	}))
	require.Equal(t, []int{1}, missing, "only the redo has a file")
}
