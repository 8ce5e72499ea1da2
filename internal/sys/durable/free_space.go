package durable

import (
	"io/fs"

	"golang.org/x/sys/unix"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/units"
)

// RequireSpace returns an error that matches unix.ENOSPC if a directory has fewer free bytes than who needs. A file
// system that reports no size passes: its write will fail instead.
func RequireSpace(dir string, need int64, who string) error {
	var disk unix.Statfs_t
	if err := unix.Statfs(dir, &disk); err != nil {
		return &fs.PathError{Op: "statfs", Path: dir, Err: err}
	}
	free := int64(disk.Bavail) * int64(disk.Bsize)
	if free >= need || disk.Blocks == 0 {
		return nil
	}
	has, needs := units.CompareBytes(free, need)
	return fault.New(nil, "%s has %s free, but %s needs %s", dir, has, who, needs).Because(unix.ENOSPC)
}
