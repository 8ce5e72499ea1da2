// Package diskspace reports how much space is free at a path, and on which file system. No other package calls statfs
// or interprets a statvfs, so all agree on units and on unknown sizes, and a test can give a directory a disk of any
// size with [Simulate].
package diskspace

import (
	"cmp"
	"fmt"
	"io/fs"
	"math"
	"os"

	"golang.org/x/sys/unix"
)

// Disk is the state of a file system, as an account without privileges can use it.
type Disk struct {
	Device     uint64 // equal for two paths on one file system
	ID         string // of the file system, where it has one; unlike Device, it usually moves with its disk
	Size       int64  // in bytes; 0: it is not known, as on ramfs and many FUSE file systems
	Free       int64  // in bytes; -1: it is not known
	Files      int64  // that can still be created; -1: there is no limit, or it is not known
	IsReadOnly bool   // only of a VFS
}

// Unknown returns a disk that reports nothing.
func Unknown() Disk { return Disk{Free: -1, Files: -1} }

// IsKnown reports whether Size and Free are known.
func (d Disk) IsKnown() bool { return d.Size > 0 }

// Lacks reports whether fewer bytes are known to be free. On an unknown disk, only a write can show that it is full.
func (d Disk) Lacks(bytes int64) bool { return d.IsKnown() && d.Free < bytes }

// VFS is struct statvfs, as an SFTP server sends it. A sftp.StatVFS converts to it.
type VFS struct {
	ID                                                                              uint32 // of the request
	Bsize, Frsize, Blocks, Bfree, Bavail, Files, Ffree, Favail, Fsid, Flag, Namemax uint64
}

// Disk interprets the counts. It leaves Device zero.
func (v VFS) Disk() Disk {
	const readOnly = 1
	disk := Unknown()
	disk.IsReadOnly = v.Flag&readOnly != 0
	if v.Fsid != 0 {
		disk.ID = fmt.Sprintf("%x", v.Fsid)
	}
	if v.Files > 0 { // Btrfs creates inodes when it needs them
		disk.Files = int64(min(v.Favail, math.MaxInt64))
	}

	// Bsize is the best size of a transfer. On virtiofs it is 256 times the unit of the counts.
	unit := cmp.Or(v.Frsize, v.Bsize)
	if unit == 0 || unit > math.MaxInt32 || v.Blocks == 0 {
		return disk
	}
	available := v.Bavail
	if available > v.Blocks && int64(available) < 0 { // BSD counts below zero once root has used its reserve
		available = 0
	}
	disk.Size = int64(min(v.Blocks, math.MaxInt64/unit) * unit)
	disk.Free = int64(min(available, math.MaxInt64/unit) * unit)
	return disk
}

// At returns the state of the file system that has the path. The error is a *fs.PathError.
func At(path string) (Disk, error) {
	var file unix.Stat_t
	if err := unix.Stat(path, &file); err != nil {
		return Unknown(), &fs.PathError{Op: "statfs", Path: path, Err: err}
	}
	if disk, ok := simulatedAt(path); ok {
		return disk, nil
	}
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return Unknown(), &fs.PathError{Op: "statfs", Path: path, Err: err}
	}
	disk := diskOf(&st)
	disk.Device = uint64(file.Dev)
	return disk, nil
}

func diskOf(st *unix.Statfs_t) Disk {
	disk := VFS{Bsize: uint64(st.Bsize), Frsize: unitOf(st), Blocks: st.Blocks, Bavail: st.Bavail, Files: st.Files,
		Favail: st.Ffree}.Disk()
	if st.Fsid != (unix.Fsid{}) {
		disk.ID = fmt.Sprintf("%x", st.Fsid.Val)
	}
	return disk
}

// Format is the kind of a file system.
type Format struct {
	Type      uint32 // on Linux, a magic number such as unix.NFS_SUPER_MAGIC
	BlockSize int64
}

// FormatOf returns the kind of the file system that has an open file, or the zero value if that is not known.
func FormatOf(f *os.File) Format {
	var st unix.Statfs_t
	if unix.Fstatfs(int(f.Fd()), &st) != nil {
		return Format{}
	}
	return Format{Type: uint32(st.Type), BlockSize: int64(st.Bsize)}
}
