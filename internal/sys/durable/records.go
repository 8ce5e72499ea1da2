package durable

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// The records and locks beside a Data.fs are only for its owner and its group, although everybody may read a Data.fs
// that ZEO has created. They name the targets, and whoever can read a lock can hold it, and so stop the backups.

// WriteRecord is WriteFile for a record beside a Data.fs: see [InheritForRecord].
func WriteRecord(path, data string, content []byte) error {
	return write(path, func(f *os.File) error {
		if err := InheritForRecord(f, data); err != nil {
			return err
		}
		_, err := f.Write(content)
		return err
	})
}

// InheritForRecord is Inherit without the rights of other users. Those stay if the file cannot get the owner of
// Data.fs, who may then need them.
func InheritForRecord(f *os.File, data string) error {
	if err := inherit(f, 0o770, rights{beside: data, isTrial: true}); err != nil || isOwnedLike(f, data) {
		return err
	}
	return Inherit(f, data)
}

func isOwnedLike(f *os.File, data string) bool {
	has, err1 := f.Stat()
	want, err2 := os.Stat(data)
	return err1 == nil && err2 == nil && uidOf(has) == uidOf(want)
}

func uidOf(fi fs.FileInfo) uint32 { return fi.Sys().(*syscall.Stat_t).Uid }

// HideRecords takes the rights of other users from the records and locks that exist beside a Data.fs and have its
// owner. It skips what it cannot change, and the files with the given extensions.
func HideRecords(data string, except ...string) {
	entries, _ := os.ReadDir(filepath.Dir(data))
	for _, e := range entries {
		ext, isBeside := strings.CutPrefix(e.Name(), filepath.Base(data))
		if isBeside && strings.HasPrefix(ext, ".zodbrepl") && !slices.Contains(except, ext) {
			hideRecord(data+ext, data)
		}
	}
}

func hideRecord(path, data string) {
	f, err := Open(path, os.O_RDONLY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return
	}
	defer f.Close()
	if fi, err := f.Stat(); err == nil && fi.Mode()&0o007 != 0 && isOwnedLike(f, data) {
		_ = f.Chmod(fi.Mode() &^ 0o007)
	}
}
