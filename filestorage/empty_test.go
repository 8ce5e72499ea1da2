package filestorage_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
)

// The empty transaction with a record is tested with its writer, in package clientcache.
func TestATransactionWithOneShortRecordIsNotEmpty(t *testing.T) {
	for name, c := range map[string]struct {
		write   func(*fixtures.Txn)
		isEmpty bool
	}{
		"no record":                   {func(*fixtures.Txn) {}, true},
		"an undo of the root":         {func(txn *fixtures.Txn) { txn.BackTo(filestorage.RootOID) }, false},
		"a deletion of the root":      {func(txn *fixtures.Txn) { txn.Delete(filestorage.RootOID) }, false},
		"data as long as its pointer": {func(txn *fixtures.Txn) { txn.Store(0, []byte("8 bytes.")) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			g, err := fixtures.Create(filepath.Join(t.TempDir(), "Data.fs"), fixtures.Options{NoSync: true})
			require.NoError(t, err)
			defer g.Close()
			for _, data := range []string{"first", "second"} {
				_, err := g.Commit("", "", fixtures.Record{Data: []byte(data)})
				require.NoError(t, err)
			}
			txn := g.Begin("", "", nil)
			c.write(txn)
			require.NoError(t, txn.Vote())
			_, err = txn.Finish()
			require.NoError(t, err)

			file, closer, err := filestorage.Open(g.Path())
			require.NoError(t, err)
			defer closer.Close()
			last, _, err := file.LastBefore(g.Size())
			require.NoError(t, err)
			require.Equal(t, c.isEmpty, last.IsEmpty())
		})
	}
}
