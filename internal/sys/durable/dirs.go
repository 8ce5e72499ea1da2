package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// MakeDirs makes a directory and its missing parents, durably. Each gets the owner and the group of its parent, and
// their permissions.
func MakeDirs(path string) error {
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	parent := filepath.Dir(path)
	if err := MakeDirs(parent); err != nil {
		return err
	}
	if _, err := os.Stat(parent); err != nil { // it may be a link to nothing
		return err
	}
	return MakeSubdir(path, 0o770|fs.ModeSetgid)
}

// MakeSubdir makes a directory, durably, unless it exists. It gets the owner and the group of its parent, and those of
// the parent's rights that mask has.
func MakeSubdir(path string, mask fs.FileMode) error {
	d, err := MakeDir(path)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer d.Close()
	parent, err := os.Stat(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(SetRights(d, parent, parent.Mode()&mask), SyncDir(filepath.Dir(path)))
}
