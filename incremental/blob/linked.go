package blob

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sort"
	"syscall"
)

// FindLinks returns the blobs of a blob directory that are hard links of their files in a store, sorted, and their
// size in bytes. It lists the store, unless the two are on different file systems. moved is called for each file.
func FindLinks(ctx context.Context, store, dir *Tree, moved func()) (links IDList, size int64, _ error) {
	root := filepath.Join(store.root.Name(), filepath.Dir(Store.Temp()))
	stat := func(fi fs.FileInfo) *syscall.Stat_t { return fi.Sys().(*syscall.Stat_t) }
	if fi, err := os.Stat(root); err != nil || stat(fi).Dev != stat(dir.fi).Dev {
		return links, 0, unlessMissing(err)
	}

	err := fs.WalkDir(os.DirFS(root), ".", func(_ string, entry fs.DirEntry, err error) error {
		if err != nil || ctx.Err() != nil {
			return errors.Join(unlessMissing(err), ctx.Err())
		}
		moved()
		var id ID
		if _, err := fmt.Sscanf(entry.Name(), "%x.%x", (*uint64)(&id.OID), (*uint64)(&id.TID)); err != nil ||
			entry.Name() != filepath.Base(Store.Path(id.OID, id.TID)) {
			return nil
		}

		stored, err := entry.Info()
		if err != nil || stat(stored).Nlink < 2 {
			return unlessMissing(err)
		}
		live, err := dir.stat(id)
		if err == nil && os.SameFile(stored, live) {
			links.Add(id)
			size += stored.Size()
		}
		return unlessMissing(err)
	})
	sort.Sort(&links)
	return links, size, err
}

// unlessMissing drops the error of a file that a prune or a pack has removed.
func unlessMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
