package clientcache

import (
	"context"
	"errors"
	"os"

	"zodbrepl/filestorage"
	"zodbrepl/internal/streams"
)

// findRoot returns the position of the root's current record at the commit boundary end, to which a new record can
// point back. It returns 0 if there is none, or if damage hides it: that must not stop a failover.
// index is the one at end, or nil.
//
// It reads each byte twice, because a pointer to an older record would undo the root's last change.
func findRoot(ctx context.Context, osf *os.File, data string, end int64, index *filestorage.Index) (int64, error) {
	file, err := filestorage.NewFile(readTwice{filestorage.OSFile{File: osf}}, data)
	if err != nil {
		return 0, err
	}
	pos, err := currentRoot(ctx, file, end, index)
	if errors.As(err, new(*filestorage.CorruptError)) {
		return 0, nil
	}
	return pos, err
}

func currentRoot(ctx context.Context, file *filestorage.File, end int64, index *filestorage.Index) (int64, error) {
	if index == nil {
		var err error
		if index, err = file.IndexAt(ctx, end); err != nil {
			return 0, err
		}
	}
	pos, ok := index.Get(filestorage.RootOID)
	if !ok {
		return 0, nil
	}
	root, err := file.RecordAt(pos)
	if err != nil {
		return 0, err
	}
	if _, exists, err := file.Resolve(root); err != nil || !exists {
		return 0, err
	}

	// A pack redirects a back pointer to the object's first record in that transaction: see filestorage.PackChange.
	t, err := file.TransactionAt(int64(root.TxnPos))
	if err != nil {
		return 0, err
	}
	for r, err := range t.Records() {
		switch {
		case err != nil:
			return 0, err
		case r.OID != filestorage.RootOID:
		case r.Pos == pos:
			return pos, nil
		default:
			return 0, nil
		}
	}
	return 0, nil
}

// readTwice is a file that returns only the bytes on which two reads agree.
type readTwice struct{ filestorage.OSFile }

func (r readTwice) ReadAt(p []byte, off int64) (int, error) {
	return streams.ReadTwice(r.File, r.Name()).ReadAt(p, off)
}
