package main

import (
	"encoding/binary"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
)

// manager is the socket that systemd gives to a service, with what came there.
type manager struct {
	path string
	mu   sync.Mutex
	said []string
	pid  int
}

func newManager(t *testing.T) *manager {
	t.Helper()
	dir, err := os.MkdirTemp("", "notify") // a socket's path must be short
	require.NoError(t, err)
	m := &manager{path: filepath.Join(dir, "s")}
	l, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: m.path, Net: "unixgram"})
	require.NoError(t, err)
	t.Cleanup(func() { l.Close(); os.RemoveAll(dir) })
	raw, err := l.SyscallConn()
	require.NoError(t, err)
	require.NoError(t, raw.Control(func(fd uintptr) {
		require.NoError(t, syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_PASSCRED, 1))
	}))
	go func() {
		for buf, extra := make([]byte, 64<<10), make([]byte, syscall.CmsgSpace(syscall.SizeofUcred)); ; {
			n, _, _, _, err := l.ReadMsgUnix(buf, extra)
			if err != nil {
				return
			}
			m.mu.Lock()
			m.said = append(m.said, string(buf[:n]))
			m.pid = int(binary.NativeEndian.Uint32(extra[syscall.CmsgLen(0):]))
			m.mu.Unlock()
		}
	}()
	return m
}

// sender returns the process that has sent the last message.
func (m *manager) sender() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.pid
}

// count returns how many messages have the part, and the first of them.
func (m *manager) count(part string) (n int, first string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.said {
		if strings.Contains(s, part) {
			if n++; n == 1 {
				first = s
			}
		}
	}
	return n, first
}

func (m *manager) heard(part string) bool {
	n, _ := m.count(part)
	return n > 0
}

// start is a service of Type=notify.
func (m *manager) start(t *testing.T, args ...string) *process {
	t.Helper()
	return startWith(t, append(os.Environ(), "NOTIFY_SOCKET="+m.path, "WATCHDOG_USEC=200000"), args...)
}

func TestSystemdHearsHowAWatchStands(t *testing.T) {
	dir := t.TempDir()
	master, standby, repo := filepath.Join(dir, "master.fs"), filepath.Join(dir, "standby.fs"),
		filepath.Join(dir, "repo")
	require.NoError(t, os.Mkdir(repo, 0o755))
	require.NoError(t, grow(master, true, 5, 300, "", false))
	zodbrepl(t, "backup", "-f", master, "-r", repo)

	m := newManager(t)
	p := m.start(t, "watch", "--from", repo, "--data", standby, "--interval", "1h")
	until(t, "ready", func() bool { return m.heard("READY=1") })
	require.FileExists(t, standby+".lock", "the guard has let it follow")
	until(t, "current", func() bool { return m.heard("STATUS=ok: current") })
	until(t, "signs of life while it rests", func() bool { n, _ := m.count("WATCHDOG=1"); return n > 3 })
	require.False(t, m.heard("STOPPING=1"))
	code := p.stop(t, syscall.SIGTERM)
	require.Zero(t, code, p.stderr.String())
	until(t, "the end", func() bool { return m.heard("STOPPING=1\nSTATUS=ended") })
	n, _ := m.count("READY=1")
	require.Equal(t, 1, n)

	// One that is refused is never ready: starting the service fails.
	zodbrepl(t, "promote", "--data", standby)
	m = newManager(t)
	p = m.start(t, "watch", "--from", repo, "--data", standby)
	<-p.ended
	require.Equal(t, 3, p.ProcessState.ExitCode(), p.stderr.String())
	until(t, "why", func() bool { return m.heard("this node is a master") })
	require.False(t, m.heard("READY=1"))
}

// systemd accepts notifications only from the process that it has started, and watches that one.
func TestEachServiceNotifiesFromItsOwnProcessOnAHostWithAMountThatMayHang(t *testing.T) {
	testkit.NeedRoot(t, "it mounts a file system")
	if exec.Command("unshare", "-m", "test", "-w", "/dev/fuse").Run() != nil {
		t.Skip("this host cannot mount FUSE file systems")
	}
	// No process serves the mount, and no command uses it.
	const mounted = `mount -i -t fuse.sshfs -o fd=3,rootmode=40000,user_id=0,group_id=0 none mnt 3<>/dev/fuse &&
		WATCHDOG_PID=$$ exec zodbrepl "$@"`
	for _, line := range []string{"backup --live -f Data.fs -r repo", "-- backup -f Data.fs -r repo -live=true",
		"watch --from repo -f standby.fs", "-- watch --from repo -f standby.fs", "serve -f Data.fs --http :0",
		"serve -f Data.fs --zeo ./socket"} {
		t.Run(line, func(t *testing.T) {
			t.Parallel()
			s, m := newStoppable(t), newManager(t)
			require.NoError(t, os.Mkdir(s.path("mnt"), 0o755))
			p := s.start(t, func(c *exec.Cmd) {
				inside := exec.Command("unshare", "-m", "sh", "-c", mounted, "sh")
				c.Path, c.Args = inside.Path, append(inside.Args, c.Args[1:]...)
				c.Env = append(c.Env, "NOTIFY_SOCKET="+m.path, "WATCHDOG_USEC=200000")
			}, line)
			until(t, "ready", func() bool { return m.heard("READY=1") || len(p.ended) > 0 })
			require.Equal(t, p.Process.Pid, m.sender(), p.stderr.String())
			if !strings.HasPrefix(line, "serve") {
				until(t, "a sign of life", func() bool { return m.heard("WATCHDOG=1") })
			}
			require.Zero(t, p.stop(t, syscall.SIGTERM), p.stderr.String())
		})
	}
}

func TestAServiceIsToldOfASocketThatIsNotThere(t *testing.T) {
	dir := t.TempDir()
	p := startWith(t, append(os.Environ(), "NOTIFY_SOCKET="+filepath.Join(dir, "none")), "watch", "--once", "-v",
		"--from", dir, "--data", filepath.Join(dir, "Data.fs"))
	<-p.ended
	require.Equal(t, 6, p.ProcessState.ExitCode())
	require.Contains(t, p.stderr.String(), "systemd cannot be notified")
}
