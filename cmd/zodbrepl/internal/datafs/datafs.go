// Package datafs answers questions about the end of a Data.fs, given its path. Each call opens the file anew and takes
// no lock, so a server may be writing:
//
//	last, err := datafs.LastTID(ctx, "/srv/zeo/Data.fs")
package datafs

import (
	"context"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/repository"
)

// LastTID returns the last committed transaction; 0 if the file has none.
func LastTID(ctx context.Context, path string) (filestorage.TID, error) {
	f, closer, err := filestorage.Open(path)
	if err != nil {
		return 0, err
	}
	defer closer.Close()
	ext, err := f.LastCommit(ctx)
	if err != nil {
		return 0, err
	}
	t, _, err := f.LastBefore(ext.End)
	return t.TID, err
}

// WalkBack visits the transactions of a Data.fs, the newest first, until visit returns false.
func WalkBack(ctx context.Context, data string, visit func(filestorage.Transaction) bool) error {
	f, closer, err := filestorage.Open(data)
	if err != nil {
		return err
	}
	defer closer.Close()
	ext, err := f.LastCommit(ctx)
	if err != nil {
		return err
	}

	for t, err := range f.Backwards(ext.End) {
		if err != nil || !visit(t) {
			return err
		}
	}
	return nil
}

// LastWork returns the last transaction of a Data.fs that is not empty; 0 if none can be read.
func LastWork(ctx context.Context, data string) (tid filestorage.TID) {
	_ = WalkBack(ctx, data, func(t filestorage.Transaction) bool {
		if !t.IsEmpty() {
			tid = t.TID
		}
		return tid == 0
	})
	return tid
}

// Keeps is repository.Keeps for a path. A file that cannot be read has no transaction.
func Keeps(ctx context.Context, data string, tid filestorage.TID) (has, isPacked bool) {
	f, closer, err := filestorage.Open(data)
	if err != nil {
		return false, false
	}
	defer closer.Close()
	has, isPacked, err = repository.Keeps(ctx, f, tid)
	return has && err == nil, isPacked && err == nil
}
