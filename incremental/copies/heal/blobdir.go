package heal

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"path"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
)

// BlobDirectory is a blob directory of ZODB, with the names that its blobs have in a repository.
type BlobDirectory string

func (l BlobDirectory) String() string { return "the blob directory " + string(l) }

// List implements backend.Source. It shows nothing: a blob is asked for by its name.
func (BlobDirectory) List(context.Context, string) ([]fs.DirEntry, error) {
	return nil, nil
}

// Open implements backend.Source.
func (l BlobDirectory) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	var id blob.ID
	if _, err := fmt.Sscanf(path.Base(name), "%x.%x", (*uint64)(&id.OID), (*uint64)(&id.TID)); err != nil {
		return nil, fs.ErrNotExist
	}
	tree, err := blob.OpenDirectory(string(l))
	if err != nil {
		return nil, err
	}
	defer tree.Close()
	return tree.OpenBlob(ctx, id)
}

// Abilities implements backend.Source.
func (BlobDirectory) Abilities() backend.Abilities { return backend.AllAbilities }
