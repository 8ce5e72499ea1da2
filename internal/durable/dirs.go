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
	above, err := os.Stat(parent)
	if err != nil {
		return err
	}
	d, err := MakeDir(path)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer d.Close()
	return errors.Join(SetRights(d, above, above.Mode()&(0o770|fs.ModeSetgid)), SyncDir(parent))
}
