package integrity_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/restore/integrity"
	"zodbrepl/restore/restoretest"
)

func TestTheNewestWholeMomentIsFoundInAnyChain(t *testing.T) {
	const kept, broken, deleted, undone, never, file = 9001, 9002, 9003, 9004, 9005, 9006
	good, bad := []byte("\x80\x03cm\nC\n.\x80\x03N."), []byte("\x00\x00")
	p := restoretest.NewPair(t)
	commit := func(change func(*fixtures.Txn)) filestorage.TID {
		txn := p.G.Begin("", "", nil)
		change(txn)
		require.NoError(t, txn.Vote())
		tid, err := txn.Finish()
		require.NoError(t, err)
		return tid
	}
	backup := func() {
		p.Backup(p.BackingUpBlobs, func(o *incremental.BackupOptions) { o.Blobs.SkipMissing = true })
	}
	p.CommitBlobs(file)
	first := commit(func(txn *fixtures.Txn) {
		for _, oid := range []filestorage.OID{kept, broken, deleted, undone} {
			txn.Store(oid, good)
		}
	})
	second := commit(func(txn *fixtures.Txn) { txn.Store(broken, bad); txn.Store(undone, bad) })
	commit(func(txn *fixtures.Txn) { txn.Delete(deleted) })
	undo := commit(func(txn *fixtures.Txn) { txn.BackTo(undone) })
	beforeBlob := commit(func(txn *fixtures.Txn) { txn.Store(undone, bad) })
	lost := p.CommitBlobs(file)
	require.NoError(t, os.Remove(filepath.Join(p.MasterBlobs(), filestorage.Bushy.Path(file, lost))))
	backup()
	p.PackMaster()
	p.Grow(1)
	backup()

	problems := []objects.Problem{{OID: kept}, {OID: broken}, {OID: deleted}, {OID: undone}, {OID: never},
		{OID: file, Kind: objects.MissingBlob}}
	require.NoError(t, integrity.FindWhole(t.Context(), p.Repo, problems))
	for i, want := range []filestorage.TID{p.G.LastTID(), first, second, undo, 0, beforeBlob} {
		require.Equal(t, want, problems[i].Whole, "oid %d", problems[i].OID)
	}
}
