package lastcopy

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"zodbrepl/internal/testing/testkit"
)

// access is one way of reading one path, relative to the site.
type access struct{ op, path string }

// read is an access with its number, from 1. That stays the same when threads read other files in another order.
type read struct {
	access
	nth int
}

// failure is what happens to a read.
type failure struct {
	name  string
	ops   string // to which it applies
	errno syscall.Errno
	lasts bool // the same access keeps failing
}

// A listing that silently omits or changes names is not among the failures: no reader can notice that.
var (
	short    = failure{name: "short", ops: "read"} // half of the bytes, and then the end of the file
	wrong    = failure{name: "wrong bytes", ops: "read"}
	broken   = failure{"error", "open stat fstat list read", unix.EIO, true}
	failures = []failure{
		broken,
		{"permission", "open stat", unix.EACCES, true},
		{"timeout", "open stat list read", unix.ETIMEDOUT, false},
		short, wrong,
	}
)

// tracer runs a command under ptrace, lists its reads below a directory, and lets one of them fail.
type tracer struct {
	root string
	at   read // zero: none fails
	how  failure
	bit  uint64 // selects the one that is wrong
	// until is for a service: it gets SIGTERM when it has done its work, or has had time to retry the failed read.
	until func() bool

	reads  []read
	failed bool

	counts  map[access]int
	entered map[int]syscallInfo // by thread
	failing chan struct{}       // closed at the first failure
}

// syscallInfo is the beginning of the kernel's struct ptrace_syscall_info.
type syscallInfo struct {
	op     uint8
	_      [23]byte
	number int64 // at the exit: the result
	args   [6]uint64
}

// endless is the number of reads at which a command is taken to be in a loop.
const endless = 5000

// run returns the exit code; -1 if the command had to be killed.
func (tr *tracer) run(cmd *exec.Cmd) (int, error) {
	defer testkit.StayOnCore()() // the tracer is a thread
	tr.counts, tr.entered, tr.failing = map[access]int{}, map[int]syscallInfo{}, make(chan struct{})
	// The group lets wait4 collect the threads of this command, and no child of another test.
	cmd.SysProcAttr = &syscall.SysProcAttr{Ptrace: true, Setpgid: true}
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	defer cmd.Process.Release()
	defer time.AfterFunc(2*time.Minute, func() { _ = cmd.Process.Kill() }).Stop()
	if tr.until != nil {
		ctx, cancel := context.WithCancel(context.Background())
		var ending sync.WaitGroup
		defer ending.Wait()
		defer cancel()
		ending.Go(func() { tr.endService(ctx, cmd.Process) })
	}
	const options = unix.PTRACE_O_TRACESYSGOOD | unix.PTRACE_O_TRACECLONE | unix.PTRACE_O_TRACEEXEC |
		unix.PTRACE_O_EXITKILL
	for pid, isFirst := cmd.Process.Pid, true; ; {
		var status unix.WaitStatus
		thread, err := unix.Wait4(-pid, &status, unix.WALL, nil)
		signal := 0
		switch {
		case err == unix.EINTR:
			continue
		case err != nil, !status.Stopped() && thread == pid:
			return status.ExitStatus(), err
		case !status.Stopped():
			continue
		case isFirst:
			isFirst, err = false, unix.PtraceSetOptions(pid, options)
		case status.StopSignal() == unix.SIGTRAP|0x80:
			if err = tr.atCall(thread); len(tr.reads) > endless {
				_ = cmd.Process.Kill()
			}
		case status.StopSignal() != unix.SIGTRAP && status.StopSignal() != unix.SIGSTOP: // no exec, no new thread
			signal = int(status.StopSignal())
		}
		if err != nil && err != unix.ESRCH { // the command may be exiting
			_ = cmd.Process.Kill()
			return 0, err
		}
		if tr.failed && !tr.how.lasts && tr.how != short { // the rest runs at full speed
			_ = unix.PtraceCont(thread, signal)
		} else {
			_ = unix.PtraceSyscall(thread, signal)
		}
	}
}

func (tr *tracer) endService(ctx context.Context, service *os.Process) {
	const retry = 1500 * time.Millisecond // a live backup pauses for a second after its first failure
	var retried <-chan time.Time
	for failing, isDue := tr.failing, false; !isDue; {
		select {
		case <-ctx.Done():
			return
		case <-failing:
			failing, retried = nil, time.After(retry)
		case <-retried:
			isDue = true
		case <-time.After(10 * time.Millisecond):
			isDue = tr.until()
		}
	}
	_ = service.Signal(unix.SIGTERM)
}

// atCall handles a thread that has stopped before or after a system call. A failure replaces the result of a call.
func (tr *tracer) atCall(thread int) error {
	var info syscallInfo
	if _, _, errno := unix.Syscall6(unix.SYS_PTRACE, unix.PTRACE_GET_SYSCALL_INFO, uintptr(thread),
		unsafe.Sizeof(info), uintptr(unsafe.Pointer(&info)), 0, 0); errno != 0 {
		return errno
	}
	if info.op == unix.PTRACE_SYSCALL_INFO_ENTRY {
		tr.entered[thread] = info
		return nil
	}
	call, result := tr.entered[thread], info.number
	op, path := accessOf(thread, call)
	path, isOurs := strings.CutPrefix(path, tr.root+"/")
	if !isOurs || result < 0 { // nothing is there that could be lost
		return nil
	}
	a := access{op, path}
	tr.counts[a]++
	this := read{a, tr.counts[a]}
	if isEnd := result == 0 && (op == "read" || op == "list"); !isEnd {
		tr.reads = append(tr.reads, this)
	}
	if a != tr.at.access || this.nth < tr.at.nth {
		return nil
	}
	if !tr.failed {
		tr.failed = true
		close(tr.failing)
	}
	switch later := this.nth - tr.at.nth; {
	case tr.how.errno != 0 && (later == 0 || tr.how.lasts):
		return setResult(thread, -int64(tr.how.errno))
	case tr.how == short && later == 0:
		return setResult(thread, result/2)
	case tr.how == short && later == 1:
		return setResult(thread, 0)
	case tr.how == wrong && later == 0 && result > 0:
		return flip(thread, call, tr.bit%uint64(8*result))
	}
	return nil
}

// accessOf returns what a system call reads; "" if nothing.
func accessOf(thread int, call syscallInfo) (op, path string) {
	descriptor := func() string {
		link := fmt.Sprintf("/proc/%d/fd/%d", thread, call.args[0])
		if int32(call.args[0]) == unix.AT_FDCWD {
			link = fmt.Sprintf("/proc/%d/cwd", thread)
		}
		path, _ := os.Readlink(link)
		return path
	}
	named := func() string {
		name, _, _ := bytes.Cut(peek(thread, call.args[1], 512), []byte{0})
		if filepath.IsAbs(string(name)) {
			return string(name)
		}
		return filepath.Join(descriptor(), string(name))
	}
	switch call.number {
	case unix.SYS_OPENAT, unix.SYS_OPENAT2:
		flags := call.args[2]
		if call.number == unix.SYS_OPENAT2 {
			flags = word(thread, flags)
		}
		if flags&(unix.O_CREAT|unix.O_WRONLY) == 0 {
			return "open", named()
		}
	case unix.SYS_NEWFSTATAT:
		return "stat", named()
	case unix.SYS_FSTAT:
		if path := descriptor(); strings.HasSuffix(path, "Data.fs") { // for other files it is a part of opening them
			return "fstat", path
		}
	case unix.SYS_GETDENTS64:
		return "list", descriptor()
	case unix.SYS_READ, unix.SYS_PREAD64, unix.SYS_PREADV2:
		return "read", descriptor()
	}
	return "", ""
}

// peek returns n bytes of a thread's memory, with zeros for those that are not mapped.
func peek(thread int, address uint64, n int) []byte {
	b := make([]byte, n)
	_, _ = unix.ProcessVMReadv(thread, []unix.Iovec{{Base: &b[0], Len: uint64(n)}},
		[]unix.RemoteIovec{{Base: uintptr(address), Len: n}}, 0)
	return b
}

func word(thread int, address uint64) uint64 {
	return binary.NativeEndian.Uint64(peek(thread, address, 8))
}

// flip changes one bit of what a call has read.
func flip(thread int, call syscallInfo, bit uint64) error {
	buffer := call.args[1]
	if call.number == unix.SYS_PREADV2 {
		buffer = word(thread, buffer)
	}
	address := buffer + bit/8
	_, err := unix.PtracePokeData(thread, uintptr(address), []byte{peek(thread, address, 1)[0] ^ 1<<(bit%8)})
	return err
}

func setResult(thread int, result int64) error {
	var regs syscall.PtraceRegs
	if err := syscall.PtraceGetRegs(thread, &regs); err != nil {
		return err
	}
	*resultIn(&regs) = uint64(result)
	return syscall.PtraceSetRegs(thread, &regs)
}
