//go:build !linux

package kernel

import (
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// This is for macOS: see its open(2) and rename(2).

const PathOnly = unix.O_RDONLY

const Unnamed = unix.O_DIRECTORY // fails with EISDIR, as on a Linux without O_TMPFILE

func OpenUnlinked(int, string, int, bool) (int, error) { return -1, unix.ENOSYS }

// NewFile clears O_NONBLOCK. Otherwise package os would wait for a regular file with kqueue, which cannot do that.
func NewFile(fd int, name string) *os.File {
	_ = unix.SetNonblock(fd, false)
	return os.NewFile(uintptr(fd), name)
}

func RenameNew(dir int, from string, into int, to string) error {
	err := unix.RenameatxNp(dir, from, into, to, unix.RENAME_EXCL)
	if err == unix.ENOTSUP {
		return unix.EINVAL
	}
	return err
}

func IsLocal(*os.File) bool       { return false }
func IsNFS(*os.File) bool         { return false }
func IsShared(*os.File) bool      { return false }
func LeaseRead(*os.File) error    { return unix.ENOSYS }
func RefusesLeases(*os.File) bool { return false }

func Pread(int, []byte, int64, int) (int, error)  { return 0, unix.ENOSYS }
func Pwrite(int, []byte, int64, int) (int, error) { return 0, unix.ENOSYS }
func DropPages(int, int64, int64) error           { return unix.ENOSYS }
func ReadNoMore(int) error                        { return unix.ENOSYS }
func Clone(_, _ *os.File, _ int64) error          { return unix.ENOSYS }

func SyncsAll(*os.File) bool { return false }
func SyncAll(*os.File) error { return unix.ENOSYS }

func BootID() string {
	id, _ := unix.Sysctl("kern.bootsessionuuid")
	return id
}

func Booted() time.Time {
	at, err := unix.SysctlTimeval("kern.boottime")
	if err != nil {
		return time.Time{}
	}
	return time.Unix(at.Unix())
}

func Changed(st *syscall.Stat_t) time.Time { return time.Unix(st.Ctimespec.Unix()) }

func IOPriority(int) (int, error)  { return 0, unix.ENOSYS }
func SetIOPriority(_, _ int) error { return unix.ENOSYS }

func RunAs(*syscall.Credential, func()) error { return unix.ENOSYS }
