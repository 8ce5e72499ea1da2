package blobcopy

import (
	"context"
	"io"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/blob"
)

// Earlier releases listed a blob for every back pointer of a blob in repozo's increments. Such a list must not stop
// the backups.
func TestAListedBlobOfAnUndoThatLeadsToADeletionIsNotMissing(t *testing.T) {
	g, err := fixtures.Create(filepath.Join(t.TempDir(), "Data.fs"), fixtures.Options{NoSync: true})
	require.NoError(t, err)
	defer g.Close()
	_, err = g.Commit("", "", fixtures.Record{OID: 5, Data: []byte("a blob")})
	require.NoError(t, err)
	var listed blob.IDList
	for range 3 { // undo, redo, undo
		txn := g.Begin("", "", nil)
		txn.BackTo(5)
		require.NoError(t, txn.Vote())
		tid, err := txn.Finish()
		require.NoError(t, err)
		listed.Add(blob.ID{OID: 5, TID: tid})
	}
	var missing []int
	c := &Copier{Reopen: func(context.Context) (*filestorage.File, io.Closer, error) {
		return filestorage.Open(g.Path())
	}}
	require.NoError(t, c.findLacking(t.Context(), &listed, func(i int, _ filestorage.Transaction,
		_ filestorage.Record) error {
		missing = append(missing, i)
		return nil
	}))
	require.Equal(t, []int{1}, missing, "only the redo has a file")
}
