package supervise

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"github.com/coreos/go-systemd/v22/journal"
	"golang.org/x/sys/unix"
)

// asideEnv tells a child the descriptor on which it reports its exit code. A fixed one would replace a descriptor that
// the command line names, as in --key /dev/fd/3.
const asideEnv = "ZODBREPL_ASIDE"

// parentGrace is how much longer than its child the parent waits after a signal: the child reports why it is late.
const parentGrace = 2 * time.Second

// mayHang reports whether a file system is mounted that another host or program serves.
func mayHang() bool {
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	return err == nil && hasServed(mounts)
}

// hasServed is mayHang for the content of a mountinfo file.
func hasServed(mounts []byte) bool {
	for line := range bytes.Lines(mounts) {
		_, kind, _ := strings.Cut(string(line), " - ")
		for _, served := range []string{"nfs", "cifs ", "smb", "fuse ", "fuse.", "fuseblk ", "ceph ", "9p ", "afs ",
			"lustre ", "virtiofs "} {
			if strings.HasPrefix(kind, served) {
				return true
			}
		}
	}
	return false
}

// adoptsOrphans reports whether the kernel makes this process the parent of each descendant that has lost its own.
func adoptsOrphans() bool {
	var isSubreaper int32
	_, _, errno := unix.Syscall(unix.SYS_PRCTL, unix.PR_GET_CHILD_SUBREAPER, uintptr(unsafe.Pointer(&isSubreaper)), 0)
	return os.Getpid() == 1 || errno == 0 && isSubreaper != 0
}

// reapUntil waits for all children until one has ended, and returns its status. The process that does the work could
// not do that: it would take away the statuses of its own hooks.
func reapUntil(child int) (s syscall.WaitStatus) {
	for {
		pid, err := syscall.Wait4(-1, &s, 0, nil)
		if pid == child {
			return s
		}
		if err != nil && err != syscall.EINTR {
			return syscall.WaitStatus(syscall.SIGKILL) // it is gone, and has not succeeded for all that is known
		}
	}
}

func run(ctx context.Context, args []string, o Options, work func(context.Context) int) int {
	if fd, err := strconv.Atoi(os.Getenv(asideEnv)); err == nil {
		os.Unsetenv(asideEnv) // neither is for the programs that this one starts
		syscall.CloseOnExec(fd)
		parent := os.NewFile(uintptr(fd), "parent")
		code := o.bounded(ctx, work)
		_, _ = parent.Write([]byte{byte(code)})
		return code
	}
	isReaper := o.IsService && adoptsOrphans()
	if !isReaper && (o.NoChild || !mayHang()) {
		return o.bounded(ctx, work)
	}
	o.Grace += parentGrace
	return o.bounded(ctx, func(ctx context.Context) int {
		if code, started := o.inChild(ctx, args); started {
			return code
		}
		return work(ctx)
	})
}

// inChild runs this program again, sends it SIGTERM at the end of ctx, and returns its exit code.
func (o Options) inChild(ctx context.Context, args []string) (code int, started bool) {
	runtime.LockOSThread() // the child is killed when the thread that started it ends
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err != nil {
		return 0, false
	}
	syscall.CloseOnExec(fds[0])
	child, there := os.NewFile(uintptr(fds[0]), "child"), os.NewFile(uintptr(fds[1]), "parent")
	out, errs := newRelay(os.Stdout, o.stdout), &relay{into: os.Stderr}
	if ok, err := journal.StderrIsJournalStream(); err != nil || !ok { // the journal waits for nobody
		errs = newRelay(os.Stderr, o.stderr)
	}
	cmd := exec.Command("/proc/self/exe", args[1:]...)
	cmd.Args[0], cmd.Stdin, cmd.Stdout, cmd.Stderr = args[0], os.Stdin, out.into, errs.into
	cmd.Env = append(os.Environ(), asideEnv+"="+strconv.Itoa(fds[1]))
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	err = cmd.Start()
	there.Close()
	if err != nil {
		return 0, false
	}
	defer context.AfterFunc(ctx, func() { _ = cmd.Process.Signal(syscall.SIGTERM) })()
	out.started()
	errs.started()
	ended, gone := make(chan int, 2), make(chan struct{})
	go func() {
		var code [1]byte
		if n, _ := child.Read(code[:]); n == 1 {
			ended <- int(code[0])
		}
	}()
	go func() {
		defer close(gone)
		if s := reapUntil(cmd.Process.Pid); s.Signaled() {
			ended <- 128 + int(s.Signal())
		} else {
			ended <- s.ExitStatus()
		}
	}()
	code = <-ended
	select {
	case <-gone:
	case <-time.After(time.Second): // it cannot end
	}
	out.end()
	errs.end()
	return code, true
}
