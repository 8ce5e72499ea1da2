// Package kernel has the system calls that only Linux has. On other systems each fails with ENOSYS, as on a Linux that
// does not have it yet, unless the system has one of the same meaning. Callers do without it then.
package kernel

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/internal/sys/diskspace"
)

// PathOnly is the flag of open for a file that is only named by its descriptor: O_PATH.
const PathOnly = unix.O_PATH

// Unnamed is the flag of open for a new file without a name, in the directory that is opened: O_TMPFILE.
const Unnamed = unix.O_TMPFILE

// OpenUnlinked opens a name without following any symbolic link, and with beneath only below dir.
func OpenUnlinked(dir int, name string, flags int, beneath bool) (fd int, err error) {
	how := &unix.OpenHow{Flags: uint64(flags), Resolve: unix.RESOLVE_NO_SYMLINKS}
	if beneath {
		how.Resolve |= unix.RESOLVE_BENEATH
	}
	return unix.Openat2(dir, name, how)
}

// NewFile is os.NewFile for a descriptor that was opened with O_NONBLOCK.
func NewFile(fd int, name string) *os.File { return os.NewFile(uintptr(fd), name) }

// RenameNew renames a file, and fails with EEXIST when the new name exists, and with EINVAL where the file system
// cannot do that.
func RenameNew(dir int, from string, into int, to string) error {
	return unix.Renameat2(dir, from, into, to, unix.RENAME_NOREPLACE)
}

// isOn reports whether f is known to be on one of these types of file systems.
func isOn(f *os.File, types ...uint32) bool {
	return slices.Contains(types, diskspace.FormatOf(f).Type)
}

const zfsMagic = 0x2fc12fc1

// IsLocal reports whether f is known to be on a file system that no other host can have open.
func IsLocal(f *os.File) bool {
	return isOn(f, unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.TMPFS_MAGIC,
		unix.F2FS_SUPER_MAGIC, unix.OVERLAYFS_SUPER_MAGIC, zfsMagic)
}

// LeaseRead takes a lease, which fails with EAGAIN while any process has the file open for writing.
func LeaseRead(f *os.File) error {
	_, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_RDLCK)
	return err
}

// RefusesLeases reports whether the file system of f may answer LeaseRead with EAGAIN although nobody writes. NFSv4
// and CIFS do so unless their server has delegated the file to this host, which it decides for each file. Any other
// one is tried with a new file without a name, which no other process can have open.
func RefusesLeases(f *os.File) bool {
	if IsShared(f) {
		return true
	}
	path, err := filepath.EvalSymlinks(f.Name())
	if err != nil {
		return false
	}
	fd, err := unix.Open(filepath.Dir(path), unix.O_TMPFILE|unix.O_RDWR|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	var file, tried unix.Stat_t // a bind mount of f alone has a directory on another file system
	if unix.Fstat(int(f.Fd()), &file) != nil || unix.Fstat(fd, &tried) != nil || file.Dev != tried.Dev {
		return false
	}
	_, err = unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, unix.F_WRLCK)
	return err == unix.EAGAIN
}

// Pread is preadv2 with one buffer.
func Pread(fd int, p []byte, off int64, flags int) (int, error) {
	return unix.Preadv2(fd, [][]byte{p}, off, flags)
}

// Pwrite is pwritev2 with one buffer.
func Pwrite(fd int, p []byte, off int64, flags int) (int, error) {
	return unix.Pwritev2(fd, [][]byte{p}, off, flags)
}

// DropPages removes pages that are on the disk from the page cache.
func DropPages(fd int, off, n int64) error { return unix.Fadvise(fd, off, n, unix.FADV_DONTNEED) }

// ReadNoMore has later reads bring in no page that they do not need.
func ReadNoMore(fd int) error { return unix.Fadvise(fd, 0, 0, unix.FADV_RANDOM) }

// Clone makes the beginning of a file share the blocks of the first n bytes of another one.
func Clone(to, from *os.File, n int64) error {
	r := unix.FileCloneRange{Src_fd: int64(from.Fd()), Src_length: uint64(n)}
	return unix.IoctlFileCloneRange(int(to.Fd()), &r)
}

// SyncsAll reports whether SyncAll makes all files of the directory's file system durable, and returns their errors:
// since Linux 5.8, on local disks.
func SyncsAll(dir *os.File) bool {
	var u unix.Utsname
	if unix.Uname(&u) != nil {
		return false
	}
	major, minor := 0, 0
	if _, err := fmt.Sscanf(unix.ByteSliceToString(u.Release[:]), "%d.%d", &major, &minor); err != nil ||
		major < 5 || major == 5 && minor < 8 {
		return false
	}
	return isOn(dir, unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.TMPFS_MAGIC)
}

// SyncAll makes all files of the directory's file system durable: see SyncsAll.
func SyncAll(dir *os.File) error { return unix.Syncfs(int(dir.Fd())) }

// BootID returns the random id of this run of the kernel: another one after each boot. "": it is not known.
func BootID() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(id))
}

// Booted returns when the kernel was started, by the present clock.
func Booted() time.Time {
	var up unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &up) // since Linux 2.6.39
	return time.Now().Add(-time.Duration(up.Nano()))
}

// Changed returns when a file was last written, renamed or linked.
func Changed(st *syscall.Stat_t) time.Time { return time.Unix(st.Ctim.Unix()) }

const ofThread = 1 // IOPRIO_WHO_PROCESS in linux/ioprio.h

// IOPriority returns the I/O priority of a thread.
func IOPriority(thread int) (int, error) {
	now, _, errno := unix.Syscall(unix.SYS_IOPRIO_GET, ofThread, uintptr(thread), 0)
	if errno != 0 {
		return 0, errno
	}
	return int(now), nil
}

// SetIOPriority sets the I/O priority of a thread.
func SetIOPriority(thread, priority int) error {
	if _, _, errno := unix.Syscall(unix.SYS_IOPRIO_SET, ofThread, uintptr(thread), uintptr(priority)); errno != 0 {
		return errno
	}
	return nil
}
