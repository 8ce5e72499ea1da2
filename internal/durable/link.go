package durable

import (
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Link gives the file at path another name in its directory, durably. If the file has that name already, nothing
// changes; if another file has it, the error is fs.ErrExist.
func Link(path, name string) error {
	return inDir(path, func(dir *os.File, from string) error {
		at := int(dir.Fd())
		err := Uninterrupted(func() error { return unix.Linkat(at, from, at, name, 0) })
		if err != nil && !isLinked(at, from, at, name) {
			return &os.LinkError{Op: "link", Old: path, New: filepath.Join(dir.Name(), name), Err: err}
		}
		return syncNames(dir)
	})
}
