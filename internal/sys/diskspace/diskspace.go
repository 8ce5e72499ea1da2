// Package diskspace reports how much space is free at a path, and on which file system. No other package asks the
// kernel for that, so a test can give a directory a disk of any size with [Simulate].
package diskspace

import (
	"fmt"
	"io/fs"

	"golang.org/x/sys/unix"
)

// Disk is the state of a file system, as an account without privileges can use it.
type Disk struct {
	Device uint64 // equal for two paths on one file system
	ID     string // of the file system, where it has one; unlike Device, it usually moves with its disk
	Size   int64  // in bytes; 0: the file system reports no size, and Free means nothing
	Free   int64  // in bytes
	Files  int64  // that can still be created; -1: there is no limit
}

// At returns the state of the file system that has the path. The error is a *fs.PathError.
func At(path string) (Disk, error) {
	var file unix.Stat_t
	if err := unix.Stat(path, &file); err != nil {
		return Disk{}, &fs.PathError{Op: "statfs", Path: path, Err: err}
	}
	if disk, ok := simulatedAt(path); ok {
		return disk, nil
	}

	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return Disk{}, &fs.PathError{Op: "statfs", Path: path, Err: err}
	}
	block := int64(st.Bsize)
	disk := Disk{Device: uint64(file.Dev), Size: int64(st.Blocks) * block, Free: int64(st.Bavail) * block, Files: -1}
	if st.Fsid != (unix.Fsid{}) {
		disk.ID = fmt.Sprintf("%x", st.Fsid.Val)
	}
	if st.Files > 0 { // Btrfs creates inodes when it needs them
		disk.Files = int64(st.Ffree)
	}
	return disk, nil
}
