package main

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/internal/testing/testkit"
)

// syscallInfo is the beginning of the kernel's struct ptrace_syscall_info.
type syscallInfo struct {
	op     uint8
	_      [23]byte
	number uint64
	args   [6]uint64
}

// changesFiles reports whether a stopped thread is about to write to a file, or to add or remove a name.
func changesFiles(thread int) bool {
	var call syscallInfo
	_, _, errno := unix.Syscall6(unix.SYS_PTRACE, unix.PTRACE_GET_SYSCALL_INFO, uintptr(thread), unsafe.Sizeof(call),
		uintptr(unsafe.Pointer(&call)), 0, 0)
	if errno != 0 || call.op != unix.PTRACE_SYSCALL_INFO_ENTRY {
		return false
	}
	switch call.number {
	case unix.SYS_WRITE, unix.SYS_PWRITE64, unix.SYS_FTRUNCATE:
		name, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", thread, call.args[0]))
		return strings.HasPrefix(name, "/") // no pipe, and no event of the runtime
	case unix.SYS_RENAMEAT, unix.SYS_RENAMEAT2, unix.SYS_LINKAT, unix.SYS_UNLINKAT, unix.SYS_MKDIRAT:
		return true
	}
	return false
}

// killBefore runs a command under ptrace, and sends SIGKILL before its change of the files with that number, from 1.
// It returns the number of changes that the command began, which is smaller if the command ended by itself.
func (s *site) killBefore(change int, host, line string) (changes int) {
	defer testkit.StayOnCore()() // the tracer is a thread
	p := s.command(host, line)
	p.Stdout, p.Stderr = nil, nil
	if p.SysProcAttr == nil {
		p.SysProcAttr = &syscall.SysProcAttr{}
	}
	// The group lets wait4 collect the threads of this command, and no child of another test.
	p.SysProcAttr.Ptrace, p.SysProcAttr.Setpgid = true, true
	require.NoError(s.t, p.Start())
	defer p.Process.Release()
	pid := p.Process.Pid
	for first := true; ; {
		var status unix.WaitStatus
		thread, err := unix.Wait4(-pid, &status, unix.WALL, nil)
		if err == unix.EINTR {
			continue
		}
		require.NoError(s.t, err)
		if !status.Stopped() {
			if thread == pid {
				return changes
			}
			continue
		}
		if first {
			first = false
			require.NoError(s.t, unix.PtraceSetOptions(pid,
				unix.PTRACE_O_TRACESYSGOOD|unix.PTRACE_O_TRACECLONE|unix.PTRACE_O_TRACEEXEC|unix.PTRACE_O_EXITKILL))
		}
		signal := status.StopSignal()
		switch signal {
		case unix.SIGTRAP | 0x80: // a system call
			signal = 0
			if changes < change && changesFiles(thread) {
				if changes++; changes == change {
					require.NoError(s.t, unix.Kill(pid, unix.SIGKILL))
				}
			}
		case unix.SIGTRAP, unix.SIGSTOP: // an exec or a new thread
			signal = 0
		}
		_ = unix.PtraceSyscall(thread, int(signal)) // the thread may have been killed
	}
}
