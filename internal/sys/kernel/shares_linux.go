package kernel

import (
	"os"

	"golang.org/x/sys/unix"
)

// IsNFS reports whether f is known to be on an NFS mount.
func IsNFS(f *os.File) bool { return isOn(f, unix.NFS_SUPER_MAGIC) }

// IsShared reports whether f is known to be on an NFS or CIFS mount.
func IsShared(f *os.File) bool {
	return isOn(f, unix.NFS_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC)
}
