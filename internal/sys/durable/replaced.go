package durable

import (
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// ReplacedName returns the nth name, from 1 on, for a file that is kept when another takes its place.
func ReplacedName(path string, n int) string { return numbered(path, n, ".replaced") }

// KeepReplaced gives the file at path its first free ReplacedName as a second name, durably, and returns it. That
// needs no space, and no read of a failing disk. After a crash, the next call returns the same name.
func KeepReplaced(path string) (kept string, err error) {
	err = inDir(path, func(dir *os.File, name string) error {
		for at, n := int(dir.Fd()), 1; ; n++ {
			kept = ReplacedName(path, n)
			switch err := Uninterrupted(func() error { return unix.Linkat(at, name, at, ReplacedName(name, n), 0) }); {
			case err == nil, IsLinked(at, name, at, ReplacedName(name, n)):
				return SyncNames(dir)
			case err != unix.EEXIST:
				return &os.LinkError{Op: "link", Old: path, New: kept, Err: err}
			}
		}
	})
	return kept, err
}

// Link gives the file at path a second name in the same directory, durably. It may have that name already.
func Link(path, second string) error {
	return inDir(path, func(dir *os.File, name string) error {
		at, other := int(dir.Fd()), filepath.Base(second)
		err := Uninterrupted(func() error { return unix.Linkat(at, name, at, other, 0) })
		if err != nil && !IsLinked(at, name, at, other) {
			return &os.LinkError{Op: "link", Old: path, New: second, Err: err}
		}
		return SyncNames(dir)
	})
}
