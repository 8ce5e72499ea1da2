package restoretest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/blob"
	"zodbrepl/restore/diff"
	"zodbrepl/restore/standby"
)

// MasterBlobs returns the master's blob directory.
func (p *Pair) MasterBlobs() string { return filepath.Join(p.Dir, "master", "blobs") }

// Blobs returns the standby's blob directory.
func (p *Pair) Blobs() string { return filepath.Join(filepath.Dir(p.Data), "blobs") }

// CommitBlobs lets the master commit a new revision of blobs.
func (p *Pair) CommitBlobs(oids ...filestorage.OID) filestorage.TID {
	return CommitBlobs(p.T, p.G, p.MasterBlobs(), oids...)
}

// CommitBlobs commits a new revision of blobs, as ZODB does: first the files, then the transaction.
func CommitBlobs(t require.TestingT, g *fixtures.Grower, dir string, oids ...filestorage.OID) filestorage.TID {
	txn := g.Begin("jörg", "files", nil)
	require.NoError(t, filestorage.MakeBlobDir(dir, filestorage.Bushy))
	for _, oid := range oids {
		txn.Store(oid, []byte("\x80\x03cZODB.blob\nBlob\nq\x00.\x80\x03N."))
		path := filepath.Join(dir, filestorage.Bushy.Path(oid, txn.TID()))
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(t, os.RemoveAll(path)) // an oid may come twice, as from ZEO, and its file is read-only
		require.NoError(t, os.WriteFile(path, BlobContent(blob.ID{OID: oid, TID: txn.TID()}), 0o440))
	}
	require.NoError(t, txn.Vote())
	tid, err := txn.Finish()
	require.NoError(t, err)
	return tid
}

// BlobContent returns the content of a blob of CommitBlobs.
func BlobContent(id blob.ID) []byte { return fmt.Append(nil, "content of the ", id) }

// StepBlobs commits blobs, backs them up and ships.
func (p *Pair) StepBlobs(oids ...filestorage.OID) incremental.BackupResult {
	p.CommitBlobs(oids...)
	return p.Step(1, p.BackingUpBlobs)
}

// BackingUpBlobs lets a backup have the blobs of the master.
func (p *Pair) BackingUpBlobs(o *incremental.BackupOptions) { o.Blobs.Directory = p.MasterBlobs() }

// WithBlobs lets a watch bring blobs.
func (p *Pair) WithBlobs(o *standby.WatchOptions) { o.Blobs.Directory = p.Blobs() }

// NamedBlobs returns the blobs that the standby's Data.fs names.
func (p *Pair) NamedBlobs() (ids []blob.ID) { return NamedBlobs(p.T, p.Data) }

// NamedBlobs returns the blobs that the committed transactions of a Data.fs name, or of a part of one; none without a
// file.
func NamedBlobs(t require.TestingT, path string) (ids []blob.ID) {
	f, _, closer, err := diff.OpenData(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	require.NoError(t, err)
	defer closer.Close()
	ext, err := f.LastCommit(context.Background())
	require.NoError(t, err)
	named, err := incremental.NamedBlobs(context.Background(), f, f.First(), ext.End)
	require.NoError(t, err)
	for b, err := range named {
		require.NoError(t, err)
		ids = append(ids, b.ID)
	}
	return ids
}

// RequireBlobs requires that the standby has every blob that its Data.fs names.
func (p *Pair) RequireBlobs() { RequireBlobs(p.T, p.Data, p.Blobs()) }

// RequireBlobs requires that a blob directory has every blob that a Data.fs names, in its own layout.
func RequireBlobs(t require.TestingT, data, dir string) {
	layout, err := filestorage.FindBlobLayout(dir)
	require.NoError(t, err)
	for _, id := range NamedBlobs(t, data) {
		got, err := os.ReadFile(filepath.Join(dir, layout.Path(id.OID, id.TID)))
		require.NoError(t, err)
		require.Equal(t, string(BlobContent(id)), string(got))
	}
}
