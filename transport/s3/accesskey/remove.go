package accesskey

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

// StoredAt returns the file in which Find looks for the key of a target, and whether it may have one.
func StoredAt(target string) (path string, isStored bool) {
	config := configFor(target)
	if config == "" {
		return "", false
	}

	path = Path(config, target)
	fi, err := os.Lstat(path)
	return path, err == nil && fi.Size() > 0
}

// Remove removes the file of a key. The directory usually belongs to root, so the database's user can only empty the
// file, which then counts as no key. A crash leaves the whole key, or none.
func Remove(path string) error {
	err := durable.Remove(path)
	if errors.Is(err, fs.ErrPermission) {
		var f *os.File
		if f, err = durable.Open(path, os.O_WRONLY|os.O_TRUNC|unix.O_NOFOLLOW, 0); err == nil {
			err = errors.Join(f.Sync(), f.Close())
		}
	}
	if err != nil {
		return fault.New(nil, "cannot remove the stored access key").Because(err).
			Remedy("revoke the key at the store; the file opens nothing then")
	}
	return nil
}
