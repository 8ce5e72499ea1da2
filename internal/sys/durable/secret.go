package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// WriteSecret is WriteFile for a file that only one user may read: from root, the owner of the file that owner
// describes. Everybody may enter the directories that it has to make, with any umask.
func WriteSecret(path string, content []byte, owner fs.FileInfo) error {
	if err := makePublicDirs(filepath.Dir(path)); err != nil {
		return err
	}
	return write(path, func(f *os.File) error {
		if err := SetRights(f, owner, 0o600); err != nil {
			return err
		}
		_, err := f.Write(content)
		return err
	})
}

// makePublicDirs makes a directory and its missing parents. Each gets its name only when it has its mode, so that a
// crash leaves none that locks the secret's owner out.
func makePublicDirs(path string) error {
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := makePublicDirs(filepath.Dir(path)); err != nil {
		return err
	}

	tmp := path + TempSuffix
	_ = os.Remove(tmp) // if it is in the way, MakeDir fails
	dir, err := MakeDir(tmp)
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := dir.Chmod(0o755); err != nil {
		return err
	}
	return Rename(tmp, path)
}
