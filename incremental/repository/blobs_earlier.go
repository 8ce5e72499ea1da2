package repository

import (
	"context"
	"errors"
	"io/fs"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/internal/layout"
)

// EarlierBlobsMark returns a text that changes whenever the repository has got blobs of chains that had ended, "" if
// it never has. No entry announces those blobs, so a shipment learns of them by the mark.
func EarlierBlobsMark(ctx context.Context, src backend.Source) (string, error) {
	mark, err := backend.ReadSmall(ctx, src, layout.EarlierBlobs, 1<<10)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return string(mark), err
}

// MarkEarlierBlobs sets what EarlierBlobsMark returns. The blobs must be durable.
func MarkEarlierBlobs(ctx context.Context, p backend.Place, mark string) error {
	return backend.WriteFile(ctx, p, layout.EarlierBlobs, []byte(mark))
}
