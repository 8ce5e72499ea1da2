package blobcopy

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/fault"
)

// directory is the blob directory of a live Data.fs.
type directory struct {
	*blob.Tree
	// packed returns the directories to which a pack may have moved what it removed: see packedBlobs.
	packed func() []string
	// onUnread gets the error of such a directory, which may have the last copy of a blob. Optional.
	onUnread func(error)
}

// Check returns an error if the blob directory cannot be read.
func (o Options) Check() error {
	if o.Directory == "" {
		return nil
	}
	dir, err := openDirectory(o.Directory, "")
	if err == nil {
		dir.Close()
	}
	return err
}

func openDirectory(dir, data string) (d directory, err error) {
	if d.Tree, err = blob.OpenDirectory(dir); err != nil {
		e := fault.New(nil, "the blob directory %s cannot be read", dir).Because(err).Keeping("no backup was made")
		if fault.Next(e) == "" {
			e.Remedy("check the path (--blobs, or the setting blobs), and whether it is mounted")
		}
		return d, e
	}
	d.packed = sync.OnceValue(func() []string { return packedBlobs(dir, data) })
	return d, nil
}

// packedBlobs returns the directories to which a pack may have moved blobs, where they stay until the next pack
// begins. It is <directory>.old, by the name that ZODB has for the directory. That may be a link, and the backup may
// have another name. So the links beside Data.fs and beside its directory are tried, too.
func packedBlobs(dir, data string) []string {
	names := []string{dir}
	if real, err := filepath.EvalSymlinks(dir); err == nil && real != dir {
		names = append(names, real)
	}
	is, _ := os.Stat(dir)
	for _, around := range []string{filepath.Dir(data), filepath.Dir(filepath.Dir(data))} {
		entries, _ := os.ReadDir(around)
		for _, e := range entries {
			name := filepath.Join(around, e.Name())
			if e.Type()&fs.ModeSymlink == 0 || slices.Contains(names, name) {
				continue
			}
			if fi, err := os.Stat(name); err == nil && os.SameFile(fi, is) {
				names = append(names, name)
			}
		}
	}
	for i := range names {
		names[i] += ".old"
	}
	return names
}

// hasAny reports whether any of several blobs can be opened.
func (d directory) hasAny(ids ...blob.ID) bool {
	return slices.ContainsFunc(ids, func(id blob.ID) bool {
		f, err := d.OpenBlob(context.Background(), id)
		if err == nil {
			f.Close()
		}
		return err == nil
	})
}

// hasWhole reports whether the directory has a blob with the size of its backup.
func (d directory) hasWhole(bl blob.Blob) bool {
	has, err := d.Has(bl)
	return has && err == nil
}

// OpenBlob implements blob.Source. It opens the directories of a pack each time: a pack may begin meanwhile, and
// replace them.
func (d directory) OpenBlob(ctx context.Context, id blob.ID) (io.ReadCloser, error) {
	f, err := d.Tree.OpenBlob(ctx, id)
	if !errors.Is(err, fs.ErrNotExist) {
		return f, err
	}
	for _, dir := range d.packed() {
		old, oerr := blob.OpenDirectory(dir)
		if oerr == nil {
			f, oerr = old.OpenBlob(ctx, id)
			old.Close()
		}
		if oerr == nil {
			return f, nil
		}
		if !errors.Is(oerr, fs.ErrNotExist) && d.onUnread != nil { // a failure would cost the transactions too
			d.onUnread(oerr)
		}
	}
	return nil, err
}

// EvidenceIn returns what shows the blobs of transformed records of the Data.fs at the absolute path data: the blob
// directory, the directories to which a pack has moved blobs, and the repository, which keeps what the master
// has lost.
func (o Options) EvidenceIn(repo backend.Dir, data string) blob.Evidence {
	find := sync.OnceValue(func() blob.Evidence {
		stored := blob.InLayout(string(repo), blob.Store)
		if o.Directory == "" {
			return stored
		}
		found := blob.InDirectory(o.Directory)
		if o.SkipMissing {
			found = found.IfPresent()
		}
		layout, _ := filestorage.FindBlobLayout(o.Directory) // found reports the error
		for _, dir := range packedBlobs(o.Directory, data) {
			found = found.Or(blob.InLayout(dir, layout))
		}
		return found.Or(stored)
	})
	return func(id blob.ID) (bool, error) {
		has, err := find()(id)
		if err == nil {
			return has, nil
		}
		e := fault.New(nil, "").Because(err).Keeping("no backup was made")
		if errors.Is(err, fs.ErrNotExist) {
			e.Remedy("if the blob directory is not mounted, mount it\n"+
				"if the database has no blobs, give --no-blobs instead of --blobs\n"+
				"if the blobs are lost, back up without them: %s",
				fault.Run("backup", "--skip-missing-blobs", "--blobs", "DIR"))
		}
		return false, e
	}
}

// Evidence is EvidenceIn for this backup.
func (c *Copier) Evidence() blob.Evidence { return c.EvidenceIn(c.Repository, c.Live) }

// StoreFew copies blobs into a repository for a journal, and returns them with their hashes. It copies none unless the
// directory of the Data.fs at the absolute path data has them all, and they have at most limit bytes.
func (o Options) StoreFew(ctx context.Context, repo backend.Dir, data string, want []blob.Blob, limit int64) (
	stored []blob.Blob, err error) {
	if o.Directory == "" {
		return nil, fault.New(fault.Usage, "a transaction refers to blobs, and no blob directory is given")
	}
	source, err := openDirectory(o.Directory, data)
	if err != nil {
		return nil, err
	}
	defer source.Close()
	if err := source.areFew(ctx, want, limit); err != nil {
		return nil, err
	}
	store, err := blob.Open(string(repo), blob.Store)
	if err != nil {
		return nil, err
	}
	defer store.Close()
	// What has the name of one may be of a run that died: Put compares the content.
	put := blob.Options{Link: o.Link, Have: func(blob.Blob) (bool, error) { return false, nil }}
	flushed := source.flushing()
	defer func() {
		if failed := flushed.wait(); err == nil && failed != nil {
			stored, err = nil, failed
		}
	}()
	for b, err := range store.Put(ctx, blob.Each(want), flushed, put) {
		if err != nil {
			return nil, err
		}
		stored = append(stored, b)
	}
	return stored, nil
}

// areFew returns an error unless the directory has all of the blobs, and they have at most limit bytes.
func (d directory) areFew(ctx context.Context, blobs []blob.Blob, limit int64) error {
	size := int64(0)
	for _, bl := range blobs {
		f, err := d.OpenBlob(ctx, bl.ID)
		if err != nil {
			return err
		}
		fi, err := f.(*os.File).Stat()
		f.Close()
		if err != nil {
			return err
		}
		if size += fi.Size(); size > limit {
			return fault.New(nil, "the blobs have more than %d bytes", limit)
		}
	}
	return nil
}
