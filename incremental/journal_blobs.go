package incremental

import (
	"context"
	"os"
	"path/filepath"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/fault"
)

// MaxJournalBlobs is the most bytes of blobs that StoreBlobs copies.
const MaxJournalBlobs = 64 << 20

// StoreBlobs copies the blobs that the transactions between two positions of a Data.fs name into a repository, and
// returns them: they are durable there, and a journal may bring those transactions. The next increment lists the
// blobs, and copies none again.
//
// It fails when the blob directory lacks a blob, and when they have more than MaxJournalBlobs: an increment must bring
// those transactions. A backup that dies in a long copy is continued by the next one.
func StoreBlobs(ctx context.Context, repo backend.Dir, o BlobOptions, data *filestorage.File, from, to int64) (
	stored []blob.Blob, err error) {
	if o.None {
		return nil, nil
	}
	path, err := filepath.Abs(data.Name())
	if err != nil {
		return nil, err
	}
	named, err := FindBlobs(ctx, data, from, to, o.evidence(repo, path))
	if err != nil {
		return nil, err
	}
	var want []blob.Blob
	for b := range named {
		want = append(want, b)
	}
	if len(want) == 0 {
		return nil, nil
	}
	if o.Directory == "" {
		return nil, fault.New(fault.Usage, "a transaction refers to blobs, and no blob directory is given")
	}
	source, err := openBlobs(o.Directory, path)
	if err != nil {
		return nil, err
	}
	defer source.Close()
	if err := source.areFew(ctx, want); err != nil {
		return nil, err
	}
	store, err := blob.Open(string(repo), blob.Store)
	if err != nil {
		return nil, err
	}
	defer store.Close()
	// What has the name of one may be of a run that died: Put compares the content.
	put := blob.Options{Link: o.Link, Have: func(blob.Blob) (bool, error) { return false, nil }}
	for b, err := range store.Put(ctx, blob.Each(want), source, put) {
		if err != nil {
			return nil, err
		}
		stored = append(stored, b)
	}
	return stored, nil
}

// areFew returns an error unless the directory has all of the blobs, and they have at most MaxJournalBlobs.
func (d blobDirectory) areFew(ctx context.Context, blobs []blob.Blob) error {
	size := int64(0)
	for _, b := range blobs {
		f, err := d.OpenBlob(ctx, b.ID)
		if err != nil {
			return err
		}
		fi, err := f.(*os.File).Stat()
		f.Close()
		if err != nil {
			return err
		}
		if size += fi.Size(); size > MaxJournalBlobs {
			return fault.New(nil, "the blobs have more than %d bytes", MaxJournalBlobs)
		}
	}
	return nil
}
