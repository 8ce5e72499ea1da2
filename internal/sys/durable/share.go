package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// Share lets everyone read a file who may list its directory. It takes no right away. It is no error if the file
// belongs to another user, or if its mount decides about the rights.
func Share(path string) error {
	dir, err := os.Stat(filepath.Dir(path))
	if err != nil {
		return err
	}
	f, err := Open(path, os.O_RDONLY|unix.O_NOFOLLOW, 0)
	if errors.Is(err, unix.ELOOP) {
		return nil // the file is elsewhere
	}
	if err != nil {
		return err
	}
	defer f.Close()
	fi, err := f.Stat()
	if err != nil {
		return err
	}
	want, has := dir.Mode()&0o044, fi.Mode()&0o044
	if fi.Sys().(*syscall.Stat_t).Gid != dir.Sys().(*syscall.Stat_t).Gid { // the directory's group counts as others
		has = has & 0o004 * 0o011
	}
	if has&want == want {
		return nil
	}
	if err = SetRights(f, dir, fi.Mode().Perm()|want); err == nil {
		err = f.Sync()
	}
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported) || errors.Is(err, unix.EROFS) {
		return nil
	}
	return err
}
