package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// MakeDirs makes a directory and its missing parents, durably. Each is made by [MakePrivateSubdir].
func MakeDirs(path string) error {
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	parent := filepath.Dir(path)
	if err := MakeDirs(parent); err != nil {
		return err
	}
	return MakePrivateSubdir(path)
}

// MakePrivateSubdir is MakeSubdir for a directory that only its owner may use, and the group if the parent [IsShared].
func MakePrivateSubdir(path string) error {
	parent, err := os.Stat(filepath.Dir(filepath.Clean(path))) // it may be a link to nothing
	if err != nil {
		return err
	}
	if IsShared(parent.Mode()) {
		return MakeSubdir(path, 0o770|fs.ModeSetgid)
	}
	return MakeSubdir(path, 0o700)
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
