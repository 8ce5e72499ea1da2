package restore

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/clientcache"
)

// The values of RecoverResult.Skipped.
const (
	SkippedExists = "exists"         // the output exists
	SkippedNew    = "new-repository" // nothing was ever backed up
)

// IsMissing reports whether nothing is at the path of a Data.fs. It returns an error if something other than a file is
// there, or if the path cannot be examined.
func IsMissing(data string) (bool, error) {
	size, err := sizeOf(data)
	return size < 0, err
}

// isVacant reports whether a Data.fs is missing, or has no byte of a transaction. Its errors are those of IsMissing.
func isVacant(data string) (bool, error) {
	size, err := sizeOf(data)
	return err == nil && size <= filestorage.MagicSize, err
}

// sizeOf returns -1 for a Data.fs that is missing.
func sizeOf(data string) (int64, error) {
	if err := durable.MustBeMounted(data); err != nil {
		return 0, err
	}
	if _, err := os.Lstat(data); errors.Is(err, fs.ErrNotExist) {
		return -1, nil
	}
	fi, err := os.Stat(data)
	if err == nil && !fi.Mode().IsRegular() {
		err = errors.New("it is not a regular file")
	}
	if err != nil {
		return 0, fault.New(nil, "cannot determine whether the Data.fs %s exists", data).Because(err).
			Keeping("nothing was written").Remedy("check the path, its symbolic links, its mount and its permissions")
	}
	return fi.Size(), nil
}

// expireCaches appends count empty transactions to a file that was built with an index and an extent, since the lost
// Data.fs may have had later commits. It returns the extent with the new end.
func expireCaches(ctx context.Context, built string, index *filestorage.Index, ext filestorage.Extent, count int) (
	filestorage.Extent, error) {
	if count == 0 || ext.Last == 0 {
		return ext, nil
	}
	o := clientcache.Options{From: ext.End, Count: count, Index: index}
	if err := clientcache.Expire(ctx, built, o); err != nil {
		return ext, err
	}

	f, closer, err := filestorage.Open(built)
	if err != nil {
		return ext, err
	}
	defer closer.Close()
	ext.End, ext.Last = endOfFile(f)
	return ext, nil
}

// makeDirectories makes those that a new volume does not have.
func (r *recovery) makeDirectories() error {
	for _, path := range []string{filepath.Dir(r.Output), r.Blobs.Directory} {
		if !r.IfMissing || path == "" {
			continue
		}
		if err := durable.MustBeMounted(path); err != nil {
			return err
		}
		if err := durable.MakeDirs(path); err != nil {
			return fault.Unwritable(path, err, "recover again").Keeping("nothing was recovered")
		}
	}
	return nil
}
