package supervise

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/journal"
	"golang.org/x/sys/unix"
)

// On asideFD a child reports its exit code. asideEnv tells it that it is a child.
const (
	asideFD  = 3
	asideEnv = "ZODBREPL_ASIDE"
)

// signalGrace is how long a child may take to end after a signal. More than that means that it waits for a file system
// which it reads directly, such as that of Data.fs.
const signalGrace = 15 * time.Second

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

func run(args []string, isService bool, work func() int) int {
	if os.Getenv(asideEnv) != "" {
		os.Unsetenv(asideEnv) // neither is for the programs that this one starts
		syscall.CloseOnExec(asideFD)
		parent := os.NewFile(asideFD, "parent")
		code := work()
		_, _ = parent.Write([]byte{byte(code)})
		return code
	}
	if !isService && mayHang() {
		if code, started := inChild(args); started {
			return code
		}
	}
	return work()
}

// inChild runs this program again, passes signals on to it, and returns its exit code.
func inChild(args []string) (code int, started bool) {
	runtime.LockOSThread() // the child is killed when the thread that started it ends
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, false
	}
	child, there := os.NewFile(uintptr(fds[0]), "child"), os.NewFile(uintptr(fds[1]), "parent")
	out, errs := newRelay(os.Stdout), &relay{into: os.Stderr}
	if ok, err := journal.StderrIsJournalStream(); err != nil || !ok { // the journal waits for nobody
		errs = newRelay(os.Stderr)
	}
	cmd := exec.Command("/proc/self/exe", args[1:]...)
	cmd.Args[0], cmd.Stdin, cmd.Stdout, cmd.Stderr = args[0], os.Stdin, out.into, errs.into
	cmd.Env, cmd.ExtraFiles = append(os.Environ(), asideEnv+"=yes"), []*os.File{there}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	if err := cmd.Start(); err != nil {
		signal.Stop(signals)
		return 0, false
	}
	there.Close()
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
		_ = cmd.Wait()
		if s := cmd.ProcessState.Sys().(syscall.WaitStatus); s.Signaled() {
			ended <- 128 + int(s.Signal())
		} else {
			ended <- s.ExitStatus()
		}
	}()
	var late <-chan time.Time
	for {
		select {
		case code = <-ended:
			select {
			case <-gone:
			case <-time.After(time.Second): // it cannot end
			}
			out.end()
			errs.end()
			return code, true
		case s := <-signals:
			_ = cmd.Process.Signal(s)
			late = time.After(signalGrace)
		case <-late:
			out.end()
			errs.end()
			fmt.Fprintf(os.Stderr, "zodbrepl: process %d does not exit: a file system is unresponsive\n"+
				"  next: check the mounts of this host, then run the command again\n", cmd.Process.Pid)
			return 1, true
		}
	}
}
