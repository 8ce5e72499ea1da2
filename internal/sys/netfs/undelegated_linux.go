package netfs

import (
	"os"

	"golang.org/x/sys/unix"

	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/kernel"
)

// OpenUndelegated opens a regular file on NFS for reading, so that its next writer need not wait for this host.
// It returns nil on other file systems, and after any error: an ordinary open explains that.
//
// From NFS 4.1 on, an open with O_DIRECT declines the delegation. The reads need no O_DIRECT.
func OpenUndelegated(root, name string) *os.File {
	dir, err := durable.OpenDir(root)
	if err != nil {
		return nil
	}
	defer dir.Close()
	if !kernel.IsNFS(dir) {
		return nil
	}
	f, err := durable.OpenAt(dir, name, unix.O_RDONLY|unix.O_DIRECT, 0)
	if err != nil {
		return nil
	}
	if fi, err := f.Stat(); err == nil && fi.Mode().IsRegular() {
		if _, err := unix.FcntlInt(f.Fd(), unix.F_SETFL, 0); err == nil {
			return f
		}
	}
	f.Close()
	return nil
}
