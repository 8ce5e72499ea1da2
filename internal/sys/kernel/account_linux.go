package kernel

import (
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// RunAs lets root call f with the ids of an account, or returns why it cannot. Only one thread changes its ids, so the
// goroutines that f starts are still root's.
func RunAs(account *syscall.Credential, f func()) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread ends with the goroutine
		err := setThreadIDs(account)
		if err == nil {
			f()
		}
		done <- err
	}()
	return <-done
}

// setThreadIDs avoids the functions of package syscall, which change every thread. It sets the real ids too, for
// access(2). The saved ids stay root's, so the account cannot trace the thread.
func setThreadIDs(account *syscall.Credential) error {
	var groups []int
	for _, group := range account.Groups {
		groups = append(groups, int(group))
	}
	if err := unix.Setgroups(groups); err != nil {
		return err
	}
	const unchanged = ^uintptr(0)
	uid, gid := uintptr(account.Uid), uintptr(account.Gid)
	if _, _, errno := unix.RawSyscall(unix.SYS_SETRESGID, gid, gid, unchanged); errno != 0 {
		return errno
	}
	if _, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, uid, uid, unchanged); errno != 0 {
		return errno
	}
	if unix.Geteuid() != int(uid) || unix.Getegid() != int(gid) { // on 32-bit systems these calls take 16 bits
		return unix.EOVERFLOW
	}
	return nil
}
