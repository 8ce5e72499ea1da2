package filestorage

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// refuseLeases lets the kernel answer each request of this thread for a lease with EAGAIN, as it does on NFSv4 without
// a delegation. The thread ends with the goroutine.
func refuseLeases() error {
	runtime.LockOSThread()
	const load, equals, answer = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ, unix.BPF_RET
	const call, secondArgument = 0, 24 // in struct seccomp_data
	filter := []unix.SockFilter{
		{Code: load, K: call}, {Code: equals, K: unix.SYS_FCNTL, Jf: 3},
		{Code: load, K: secondArgument}, {Code: equals, K: unix.F_SETLEASE, Jf: 1},
		{Code: answer, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EAGAIN)}, {Code: answer, K: unix.SECCOMP_RET_ALLOW},
	}
	err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
	_, _, errno := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER,
		uintptr(unsafe.Pointer(&unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})))
	if errno != 0 {
		return errors.Join(err, errno)
	}
	return err
}

func TestAFileSystemThatRefusesEveryLeaseShowsNoWriter(t *testing.T) {
	path := dataPath(t)
	require.NoError(t, os.WriteFile(path, []byte("FS30"), 0o600))
	require.NoError(t, refuseLeases())
	require.NoError(t, CheckLock(path))
	left, err := os.ReadDir(filepath.Dir(path))
	require.NoError(t, err)
	require.Len(t, left, 1)
	l, err := AcquireLock(path)
	require.NoError(t, err)
	require.ErrorAs(t, CheckLock(path), new(*LockedError), "the lock still counts")
	require.NoError(t, l.Release())
}
