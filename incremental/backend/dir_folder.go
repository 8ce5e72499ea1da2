package backend

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"zodbrepl/incremental/history"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
)

// folder is an open directory of the repository: the repository itself, or one in it. Files are reached through it, so
// nothing is read or written through a symbolic link in its place.
type folder struct {
	d    Dir
	sub  string   // its name in the repository; "." is the repository itself
	root *os.File // the repository
	dir  *os.File // root, or the directory in it
	// above is the directory between them, such as quarantine-TIME, if it may have been made as well; nil: none.
	above *folder
}

// folder opens a directory of the repository, or makes it when it is missing and create is set. Otherwise the error is
// fs.ErrNotExist then. Every other error is explained.
func (d Dir) folder(ctx context.Context, sub string, create bool) (*folder, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	root, err := durable.OpenDir(string(d))
	if err != nil {
		return nil, d.explain(err)
	}
	f := &folder{d: d, sub: sub, root: root, dir: root}
	if sub == "." {
		return f, nil
	}
	if i := strings.LastIndex(sub, "/"); create && i > 0 {
		if f.above, err = d.folder(ctx, sub[:i], true); err != nil {
			root.Close()
			return nil, err
		}
	}
	dir, err := durable.OpenAt(root, sub, unix.O_DIRECTORY, 0)
	missing := errors.Is(err, fs.ErrNotExist)
	if missing && create {
		dir, err = f.makeDir(ctx)
	}
	if err == nil {
		f.dir = dir
		return f, nil
	}
	defer f.close()
	switch {
	case isOneOf(err, unix.ENOTDIR, unix.ELOOP):
		return nil, NotFile(d, sub, modeAt(root, sub), "directory")
	case missing && create:
		return nil, d.ExplainWrite(err)
	case missing:
		return nil, err
	}
	return nil, d.explain(err)
}

// MakeDir creates a directory in the repository, with the mode of the repository, unless it exists.
func (d Dir) MakeDir(ctx context.Context, name string) error {
	f, err := d.folder(ctx, name, true)
	if err == nil {
		f.close()
	}
	return err
}

func (f *folder) close() {
	f.root.Close()
	f.dir.Close()
	if f.above != nil {
		f.above.close()
	}
}

func (f *folder) fd() int { return int(f.dir.Fd()) }

// makeDir makes the directory below the repository. Whoever may write there may write in the new one: it gets the mode
// and, from root, the owner of the repository.
func (f *folder) makeDir(ctx context.Context) (*os.File, error) {
	fi, err := f.root.Stat()
	if err != nil {
		return nil, err
	}
	made := unix.Mkdirat(int(f.root.Fd()), f.sub, uint32(fi.Mode().Perm()))
	if made != nil && !errors.Is(made, fs.ErrExist) {
		return nil, &fs.PathError{Op: "mkdir", Path: f.d.Path(f.sub), Err: made}
	}
	crashpoint.At(ctx, "directory made")
	dir, err := durable.OpenAt(f.root, f.sub, unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	// Also when another process was faster, or an NFS request was repeated: the result is the same.
	if err := f.d.giveRights(dir, fi.Mode()&(fs.ModePerm|fs.ModeSetgid|fs.ModeSticky)); err != nil {
		dir.Close()
		return nil, err
	}
	return dir, nil
}

// giveRights sets mode, group and owner, which must not depend on the umask and on who runs the command. Where the
// mount decides about them, it fails, and the file keeps what the mount gives.
//
// A directory of root to which others may write, such as a shared one of mode 1777, says nothing about its users. What
// root writes there belongs to the user who has begun the log, as that user's own files do.
func (d Dir) giveRights(f *os.File, mode fs.FileMode) error {
	fi, err := os.Stat(string(d))
	if err == nil && fi.Mode()&0o010 == 0 { // the repository is closed to its group
		mode &^= 0o070
	}
	if err == nil && os.Geteuid() == 0 && ownerOf(fi).Uid == 0 {
		if log, lerr := os.Lstat(d.Path(history.Dir)); lerr == nil && ownerOf(log).Uid != 0 {
			if ownerOf(log).Gid != ownerOf(fi).Gid {
				mode &^= 0o070
			}
			fi = log
		}
	}
	if err == nil {
		err = durable.SetRights(f, fi, mode)
	}
	if isOneOf(err, unix.EPERM, unix.ENOTSUP, unix.ENOSYS) {
		return nil
	}
	return err
}

func ownerOf(fi fs.FileInfo) *syscall.Stat_t { return fi.Sys().(*syscall.Stat_t) }

// open opens a regular file. Anything else is unchanged.
func (f *folder) open(name string, flags int, mode fs.FileMode) (*os.File, error) {
	file, err := durable.OpenAt(f.dir, name, flags, mode)
	if isOneOf(err, unix.ELOOP, unix.EISDIR, unix.ENXIO) {
		return nil, NotFile(f.d, path.Join(f.sub, name), modeAt(f.dir, name), "regular file")
	}
	if err != nil {
		return nil, err
	}
	fi, err := file.Stat()
	if err == nil && !fi.Mode().IsRegular() {
		err = NotFile(f.d, path.Join(f.sub, name), fi.Mode(), "regular file")
	}
	if err != nil {
		file.Close()
		return nil, err
	}
	return file, nil
}

// make opens a file for writing, and makes it when it is missing.
func (f *folder) make(name string, flags int) (*os.File, error) {
	file, err := f.open(name, os.O_RDWR|os.O_CREATE|flags, FileMode)
	if err != nil {
		return nil, err
	}
	if err := f.d.giveRights(file, FileMode); err != nil {
		file.Close()
		return nil, err
	}
	return file, nil
}

// unlink removes files and empty directories. One that does not exist is no error.
func (f *folder) unlink(names ...string) error {
	var errs []error
	for _, name := range names {
		err := durable.Uninterrupted(func() error { return unix.Unlinkat(f.fd(), name, 0) })
		if isOneOf(err, unix.EISDIR, unix.EPERM) {
			if not := unix.Unlinkat(f.fd(), name, unix.AT_REMOVEDIR); not != unix.ENOTDIR {
				err = not
			}
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, &fs.PathError{Op: "unlink", Path: f.d.Path(path.Join(f.sub, name)), Err: err})
		}
	}
	return errors.Join(errs...)
}

// way returns the directory, and those that have its name.
func (f *folder) way() []*os.File {
	if f.above != nil {
		return append(f.above.way(), f.dir)
	}
	return []*os.File{f.dir, f.root}
}

// sync makes the names in the directory durable, and its own: another process may have made it and died since.
func (f *folder) sync() error { return syncNames(f.way()...) }

// syncBoth makes the names durable after a file went from one directory to another, or to the same.
func syncBoth(from, to *folder) error { return syncNames(append(to.way(), from.dir)...) }

// syncNames makes the names in directories durable, all at once: a disk then flushes its cache once, and that takes
// the time.
func syncNames(dirs ...*os.File) error {
	errs := make([]error, len(dirs))
	var wg sync.WaitGroup
	for i, dir := range dirs {
		if !slices.ContainsFunc(dirs[:i], func(d *os.File) bool { return d.Name() == dir.Name() }) {
			wg.Go(func() { errs[i] = durable.SyncNames(dir) })
		}
	}
	wg.Wait()
	return errors.Join(errs...)
}

// modeAt returns the type of what has a name in a directory; a regular file's when it cannot be found out.
func modeAt(dir *os.File, name string) fs.FileMode {
	fi, err := os.Lstat(filepath.Join(dir.Name(), name))
	if err != nil {
		return 0
	}
	return fi.Mode()
}

func isOneOf(err error, kinds ...error) bool {
	return slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(err, kind) })
}
