//go:build interop

// Package container runs the image of make dist under runc beside a real ZEO server, as the files in scripts/container
// describe it, and validates these files with Compose and Kubernetes. It needs root, and what tools.sh installs.
package container

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	checkout = "../../.."
	plone    = 500          // the uid and gid of Plone's images
	podIP    = "192.0.2.10" // on the loopback interface of isolate
)

func absolute(t *testing.T, inCheckout string) string {
	t.Helper()
	path, err := filepath.Abs(filepath.Join(checkout, inCheckout))
	require.NoError(t, err)
	return path
}

func read(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	return b
}

func run(t *testing.T, name string, args ...string) string {
	t.Helper()
	return output(t, exec.Command(name, args...))
}

func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s: %s", cmd, out)
	return strings.TrimSpace(string(out))
}

// isolate gives the calling goroutine, with its sockets and processes, a network that has only a loopback interface.
// The thread stays locked, so that no other goroutine gets it.
func isolate(t *testing.T) {
	t.Helper()
	runtime.LockOSThread()
	require.NoError(t, syscall.Unshare(syscall.CLONE_NEWNET), "containers need root")
	run(t, "ip", "link", "set", "lo", "up")
	run(t, "ip", "address", "add", podIP+"/32", "dev", "lo")
}

// await is require.Eventually in the calling goroutine, and so in its network.
func await(t *testing.T, what string, condition func() bool) {
	t.Helper()
	watchdog := time.After(2 * time.Minute)
	for !condition() {
		select {
		case <-watchdog:
			t.Fatalf("timed out waiting until %s", what)
		case <-time.After(100 * time.Millisecond):
		}
	}
}

func listens(port string) bool {
	conn, err := net.Dial("tcp", net.JoinHostPort(podIP, port))
	return err == nil && conn.Close() == nil
}

// get returns the status code of a request for the address of the pod, as the kubelet makes it.
func get(port, path string) string {
	code, _ := exec.Command("curl", "-q", "-s", "--noproxy", "*", "-o", os.DevNull, "-w", "%{http_code}",
		"http://"+net.JoinHostPort(podIP, port)+path).Output() // without a response, the code is 000
	return string(code)
}

// process runs until the end of the test at most. A failed test shows its output.
type process struct {
	t     *testing.T
	cmd   *exec.Cmd
	log   string
	ended chan struct{}
}

func start(t *testing.T, cmd *exec.Cmd) *process {
	t.Helper()
	p := &process{t, cmd, filepath.Join(t.TempDir(), "log"), make(chan struct{})}
	log, err := os.Create(p.log)
	require.NoError(t, err)
	defer log.Close()
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	require.NoError(t, cmd.Start())
	go func() {
		defer close(p.ended)
		_ = cmd.Wait() // wait returns the exit code
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		<-p.ended
		if t.Failed() {
			t.Logf("%s: %s\n%s", cmd, cmd.ProcessState, p.output())
		}
	})
	return p
}

func (p *process) output() string { return string(read(p.t, p.log)) }

func (p *process) hasEnded() bool {
	select {
	case <-p.ended:
		return true
	default:
		return false
	}
}

// wait returns the exit code.
func (p *process) wait() int {
	p.t.Helper()
	await(p.t, p.cmd.String()+" exits", p.hasEnded)
	return p.cmd.ProcessState.ExitCode()
}
