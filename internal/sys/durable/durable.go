// Package durable makes files and their names survive a crash of the host. When [WriteFile], [Rename] or [Remove]
// returns without an error, its effect is on disk. The caller syncs a file from [Create].
//
// A temporary file has a fixed name, the name with [TempSuffix]. So the next run finds the file that a crash left, and
// overwrites or removes it.
//
// [RequireSpace] checks the free space of a file system before a long write begins.
package durable

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"zodbrepl/internal/sys/kernel"
)

// TempSuffix ends the name of every unfinished file.
const TempSuffix = ".tmp"

// QuarantineSuffix ends the name of every file that nobody reads, and that only a person removes.
const QuarantineSuffix = ".quarantine"

// RenameNew renames a file to a name that nothing has; fs.ErrExist when something has it. Unlike the rest, it leaves
// it to the caller to make the names durable. Where the file system cannot rename exclusively, as on NFS, it links
// and removes. An NFS request may be repeated: what the first one has done is no error of the second.
func RenameNew(dir *os.File, from string, into *os.File, to string) error {
	at, there := int(dir.Fd()), int(into.Fd())
	err := kernel.RenameNew(at, from, there, to)
	if err == unix.EINVAL {
		linked := unix.Linkat(at, from, there, to, 0)
		switch {
		case linked == nil, linked == unix.EEXIST && IsLinked(at, from, there, to):
			err = unix.Unlinkat(at, from, 0)
		case linked == unix.EEXIST:
			err = linked
		}
	}
	var st unix.Stat_t
	if err == nil || err == unix.ENOENT && unix.Fstatat(there, to, &st, unix.AT_SYMLINK_NOFOLLOW) == nil {
		return nil
	}
	return &os.LinkError{Op: "rename", Old: filepath.Join(dir.Name(), from), New: filepath.Join(into.Name(), to),
		Err: err}
}

// IsLinked reports whether two names are of one file.
func IsLinked(at int, from string, there int, to string) bool {
	var a, b unix.Stat_t
	return unix.Fstatat(at, from, &a, unix.AT_SYMLINK_NOFOLLOW) == nil &&
		unix.Fstatat(there, to, &b, unix.AT_SYMLINK_NOFOLLOW) == nil && a.Dev == b.Dev && a.Ino == b.Ino
}

// QuarantineName returns the nth name, from 1 on, that a file may get to leave its own: the first may be taken.
func QuarantineName(name string, n int) string { return numbered(name, n, QuarantineSuffix) }

// CutQuarantine is the reverse of QuarantineName. n is 0 for a name that is not in quarantine.
func CutQuarantine(quarantined string) (name string, n int) {
	name, ok := strings.CutSuffix(quarantined, QuarantineSuffix)
	if !ok {
		return name, 0
	}
	if i := strings.LastIndexByte(name, '.'); i >= 0 {
		if n, err := strconv.Atoi(name[i+1:]); err == nil && n > 1 {
			return name[:i], n
		}
	}
	return name, 1
}

func numbered(name string, n int, suffix string) string {
	if n == 1 {
		return name + suffix
	}
	return fmt.Sprintf("%s.%d%s", name, n, suffix)
}

// WriteFile replaces the file at path by content. A crash leaves the old file or the new one, whole, and perhaps a
// temporary file beside it. The new file has the owner and the mode of the file at like; see [Inherit].
func WriteFile(path, like string, content []byte) error {
	return Write(path, like, func(w io.Writer) error {
		_, err := w.Write(content)
		return err
	})
}

// WritePublic is WriteFile for a file that every user may read, with any umask.
func WritePublic(path string, content []byte) error {
	return write(path, func(f *os.File) error {
		_, err := f.Write(content)
		return cmp.Or(err, f.Chmod(0o644))
	})
}

// WriteQuietly is WriteRecord for content that is no secret. If the file cannot get the owner and the group, every
// user may read it, and [OnForeign] reports nothing.
func WriteQuietly(path, like string, content []byte) error {
	fi, err := os.Stat(like)
	if err != nil {
		return err
	}
	return write(path, func(f *os.File) error {
		_ = f.Chmod(fi.Mode()&0o770 | 0o600) // some file systems have no modes
		if owner := fi.Sys().(*syscall.Stat_t); f.Chown(int(owner.Uid), int(owner.Gid)) != nil {
			_ = f.Chmod(0o644)
		}
		_, err := f.Write(content)
		return err
	})
}

// Write is WriteFile for the content that fill writes. When fill fails, the file at path is unchanged.
func Write(path, like string, fill func(io.Writer) error) error {
	return write(path, func(f *os.File) error {
		if err := Inherit(f, like); err != nil {
			return err
		}
		return fill(f)
	})
}

func write(path string, fill func(*os.File) error) error {
	tmp := path + TempSuffix
	f, err := Create(tmp)
	if err != nil {
		return err
	}
	if err = fill(f); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = Rename(tmp, path)
	}
	if err != nil {
		_ = Remove(tmp)
	}
	return err
}

// Create makes a new file, which only its owner may read, in the place of a file that a crash left. Anything but a
// regular file stays, and is an error.
func Create(path string) (f *os.File, err error) {
	err = inDir(path, func(dir *os.File, name string) error {
		if err := removeOld(dir, name); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
		f, err = OpenAt(dir, name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
		return err
	})
	return f, err
}

// CreateUnnamed makes a file without a name in a directory, so that it ends with the process. Where the file system
// cannot do that, as on NFS, the file has a name for an instant: a crash may leave an empty zodbrepl.scratch-*.tmp.
func CreateUnnamed(path string) (*os.File, error) {
	dir, err := OpenDir(path)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	if f, err := OpenAt(dir, ".", os.O_RDWR|os.O_EXCL|kernel.Unnamed, 0o600); err == nil {
		return f, nil
	}
	return createAndUnlink(dir)
}

func createAndUnlink(dir *os.File) (*os.File, error) {
	name := "zodbrepl.scratch-" + rand.Text() + TempSuffix
	f, err := OpenAt(dir, name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	if err := Remove(f.Name()); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

func removeOld(dir *os.File, name string) error {
	old, err := OpenAt(dir, name, kernel.PathOnly, 0)
	if err != nil {
		return err
	}
	defer old.Close()
	fi, err := old.Stat()
	switch {
	case err != nil:
		return err
	case fi.Mode()&os.ModeSymlink != 0:
		return &os.PathError{Op: "create", Path: old.Name(), Err: unix.ELOOP}
	case !fi.Mode().IsRegular():
		return notRegular(old.Name(), fi.Mode())
	}
	return unix.Unlinkat(int(dir.Fd()), name, 0)
}

// MakeDir makes a directory, which only its owner may use, and opens it.
func MakeDir(path string) (d *os.File, err error) {
	err = inDir(path, func(dir *os.File, name string) error {
		if err := unix.Mkdirat(int(dir.Fd()), name, 0o700); err != nil {
			return &os.PathError{Op: "mkdir", Path: path, Err: err}
		}
		d, err = OpenAt(dir, name, os.O_RDONLY|unix.O_DIRECTORY, 0)
		return err
	})
	return d, err
}

// Rename renames a file and makes the new name durable.
func Rename(from, to string) error {
	old, err := OpenDir(filepath.Dir(from))
	if err != nil {
		return err
	}
	defer old.Close()
	return inDir(to, func(dir *os.File, name string) error {
		err := Uninterrupted(func() error {
			return unix.Renameat(int(old.Fd()), filepath.Base(from), int(dir.Fd()), name)
		})
		if err != nil {
			return &os.LinkError{Op: "rename", Old: from, New: to, Err: err}
		}
		return SyncNames(dir)
	})
}

// Remove removes files in their order, and makes the removal durable. A file that does not exist is no error.
func Remove(paths ...string) error {
	var errs []error
	for len(paths) > 0 {
		dir := filepath.Dir(paths[0])
		n := slices.IndexFunc(paths, func(p string) bool { return filepath.Dir(p) != dir })
		if n < 0 {
			n = len(paths)
		}
		errs = append(errs, removeIn(dir, paths[:n]))
		paths = paths[n:]
	}
	return errors.Join(errs...)
}

func removeIn(path string, files []string) error {
	dir, err := OpenDir(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	var errs []error
	for _, p := range files {
		err := Uninterrupted(func() error { return unix.Unlinkat(int(dir.Fd()), filepath.Base(p), 0) })
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			errs = append(errs, &os.PathError{Op: "remove", Path: p, Err: err})
		}
	}
	return errors.Join(append(errs, SyncNames(dir))...)
}

// SyncDir makes the names in a directory durable. It returns nil where the file system cannot do so: such a file
// system gives this promise to no program.
func SyncDir(path string) error {
	dir, err := OpenDir(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	return SyncNames(dir)
}

// SyncNames is SyncDir for an open directory.
func SyncNames(dir *os.File) error {
	if err := dir.Sync(); err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOTSUP) {
		return err
	}
	return nil
}

// inDir calls do with the open directory of path, and the name there.
func inDir(path string, do func(dir *os.File, name string) error) error {
	dir, err := OpenDir(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close()
	return do(dir, filepath.Base(path))
}
