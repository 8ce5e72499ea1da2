// Package machine boots machines with a real systemd on this host, for tests of the units and of whole clusters. A
// machine is a set of namespaces (mount, pid, net, uts, ipc, cgroup) whose root is an overlay of the host's, so it has
// every package of the host, and changes nothing there.
//
//	lan := machine.NewLAN(t)
//	bms1 := lan.Add("bms1")
//	bms1.Write("/etc/systemd/system/zeo.service", unit, 0o644)
//	bms1.Boot()
//	out, err := bms1.Command("systemctl", "start", "zeo").CombinedOutput()
//	bms1.Cut()  // the power
//	bms1.Boot() // with the files that it had
//
// It needs root, cgroup2, and Debian's systemd, dbus and iproute2. The directories of the host's users and services
// (/root, /home, /srv, /var/backups and more) and its enabled units are empty in a machine.
//
// Nothing outlives the test process, however it ends: the kernel kills the machines, and a caretaker removes their
// files and control groups.
package machine

import (
	_ "embed"
	"fmt"
	"io"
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
	"golang.org/x/sys/unix"
)

// LAN is a switch, to which machines are connected.
type LAN struct {
	t         testing.TB
	dir, cg   string
	caretaker *exec.Cmd // has the network namespace of the switch
	machines  []*Machine
}

// caretake makes the switch, waits until the test process has ended or closed its end of the pipe, and removes what
// the machines have left. The bridge is also this host's interface, so it needs a hardware address of its own:
// otherwise it takes the lowest one of its ports, which changes when a machine is cut or booted.
const caretake = `ip link set lo up &&
ip link add lan address 02:00:00:00:00:fe type bridge forward_delay 0 stp_state 0 &&
ip addr add 10.77.0.254/24 dev lan && ip link set lan up && echo ready && cat >/dev/null
for i in $(seq 100); do
	find "$1" -depth -type d -exec rmdir {} + 2>/dev/null
	[ -e "$1" ] || break
	sleep 0.1
done
rm -rf --one-file-system "$2"`

// NewLAN returns a switch without machines. The end of the test removes it and its machines.
func NewLAN(t testing.TB) *LAN {
	t.Helper()
	require.Zero(t, os.Getuid(), "machines need root")
	mounted, err := exec.Command("findmnt", "-rnt", "cgroup2", "-o", "TARGET").Output()
	require.NoError(t, err, "machines need a mounted cgroup2")
	t.TempDir() // the first call registers the removal of every TempDir, which must follow the machines' end
	dir, err := os.MkdirTemp("", "machines")
	require.NoError(t, err)
	root, _, _ := strings.Cut(string(mounted), "\n")
	l := &LAN{t: t, dir: dir, cg: filepath.Join(root, filepath.Base(dir))}
	l.caretaker = exec.Command("/bin/sh", "-c", caretake, "caretaker", l.cg, l.dir)
	l.caretaker.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Setsid: true}
	l.caretaker.Stderr = os.Stderr
	alive, err := l.caretaker.StdinPipe()
	require.NoError(t, err)
	out, err := l.caretaker.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, l.caretaker.Start())
	t.Cleanup(func() {
		for _, m := range l.machines {
			m.Cut()
		}
		_ = alive.Close()
		_ = l.caretaker.Wait()
	})
	_, err = io.ReadFull(out, make([]byte, len("ready\n")))
	require.NoError(t, err, "the switch cannot be made")
	require.NoError(t, os.Mkdir(l.cg, 0o755))
	return l
}

// Command returns a command that runs on this host, connected to the switch as 10.77.0.254.
func (l *LAN) Command(name string, args ...string) *exec.Cmd {
	return exec.Command("nsenter", append([]string{"-t", fmt.Sprint(l.caretaker.Process.Pid), "-n", name}, args...)...)
}

// Listen returns a listener of this process on the switch, at 10.77.0.254. The end of the test closes it.
func (l *LAN) Listen() net.Listener {
	l.t.Helper()
	namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", l.caretaker.Process.Pid))
	require.NoError(l.t, err)
	defer namespace.Close()

	var listener net.Listener
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so that the thread ends with this goroutine
		err := unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET)
		if err == nil {
			listener, err = net.Listen("tcp", "10.77.0.254:0")
		}
		done <- err
	}()
	require.NoError(l.t, <-done)
	l.t.Cleanup(func() { _ = listener.Close() })
	return listener
}

// Machine is one machine.
type Machine struct {
	Name, Address string
	lan           *LAN
	hardware      string // the address of eth0, the same after every boot
	dir           string // upper and work of its overlay, and where it is mounted
	binds         []string
	console       string
	init          *exec.Cmd // its process 1; nil while the power is off
	ended         chan struct{}
}

// private are the directories in which nothing of the host is to be seen.
var private = []string{"root", "home", "srv", "mnt", "media", "etc/systemd/system", "etc/ssh/sshd_config.d",
	"var/backups", "var/log", "var/spool/cron", "var/lib/systemd"}

// masked are units that need hardware, or the kernel for themselves.
var masked = []string{"getty-static.service", "console-getty.service", "systemd-udevd.service",
	"systemd-udev-trigger.service", "systemd-udevd-kernel.socket", "systemd-udevd-control.socket",
	"systemd-modules-load.service", "systemd-sysctl.service", "systemd-binfmt.service", "systemd-timesyncd.service",
	"systemd-remount-fs.service", "systemd-pstore.service", "systemd-firstboot.service", "systemd-logind.service",
	"proc-sys-fs-binfmt_misc.automount", "sys-kernel-debug.mount", "sys-kernel-tracing.mount",
	"sys-kernel-config.mount", "sys-fs-fuse-connections.mount", "dev-hugepages.mount"}

// noCloud is in the environment of every command, login and unit, so that none asks a cloud's metadata address for
// an access key.
const noCloud = "AWS_EC2_METADATA_DISABLED=true"

// Add returns a new machine whose power is off. Its address is 10.77.0.1 for the first one, and so on; every machine
// of the switch is in /etc/hosts by its name.
func (l *LAN) Add(name string) *Machine {
	l.t.Helper()
	m := &Machine{Name: name, Address: fmt.Sprintf("10.77.0.%d", len(l.machines)+1), lan: l,
		hardware: fmt.Sprintf("02:00:00:00:00:%02x", len(l.machines)+1), dir: filepath.Join(l.dir, name),
		console: filepath.Join(l.dir, name+".console")}
	l.machines = append(l.machines, m)
	for _, d := range []string{"work", "root"} {
		require.NoError(l.t, os.MkdirAll(filepath.Join(m.dir, d), 0o755))
	}
	for _, d := range private {
		path := filepath.Join(m.dir, "files", d)
		require.NoError(l.t, os.MkdirAll(path, 0o755))
		require.NoError(l.t, unix.Setxattr(path, "trusted.overlay.opaque", []byte("y"), 0))
	}
	require.NoError(l.t, os.Chmod(filepath.Join(m.dir, "files/root"), 0o700))
	m.Write("/etc/hostname", name+"\n", 0o644)
	m.Write("/etc/machine-id", fmt.Sprintf("%032x\n", len(l.machines)), 0o444)
	m.Write("/etc/fstab", "", 0o644)
	m.Write("/etc/crypttab", "", 0o644)
	m.Write("/etc/environment", noCloud+"\n", 0o644)
	m.Write("/etc/systemd/system.conf.d/machine.conf", "[Manager]\nDefaultEnvironment="+noCloud+"\n", 0o644)
	for _, unit := range masked {
		require.NoError(l.t, os.Symlink("/dev/null", filepath.Join(m.dir, "files/etc/systemd/system", unit)))
	}
	require.NoError(l.t, os.Symlink("/lib/systemd/system/multi-user.target",
		filepath.Join(m.dir, "files/etc/systemd/system/default.target")))
	hosts := "127.0.0.1 localhost\n"
	for _, m := range l.machines {
		hosts += m.Address + " " + m.Name + "\n"
	}
	for _, m := range l.machines {
		m.Write("/etc/hosts", hosts, 0o644)
	}
	return m
}

// Path returns the path on this host of a file of the machine. It changes with every boot.
func (m *Machine) Path(name string) string {
	if m.init != nil {
		return filepath.Join(fmt.Sprintf("/proc/%d/root", m.init.Process.Pid), name)
	}
	return filepath.Join(m.dir, "files", name)
}

// Write writes a file of the machine, and makes its directory.
func (m *Machine) Write(name, text string, mode os.FileMode) {
	m.lan.t.Helper()
	path := m.Path(name)
	require.NoError(m.lan.t, os.MkdirAll(filepath.Dir(path), 0o755))
	require.NoError(m.lan.t, os.WriteFile(path, []byte(text), mode))
	require.NoError(m.lan.t, os.Chmod(path, mode))
}

// Bind shows a directory or a file of this host in the machine, from its next boot on. Several machines may share one.
func (m *Machine) Bind(host, name string) { m.binds = append(m.binds, host, name) }

//go:embed init.sh
var initScript string

// Boot turns the power on, and returns when systemd has started every unit.
func (m *Machine) Boot() {
	t := m.lan.t
	t.Helper()
	require.Nil(t, m.init, "%s runs", m.Name)
	console, err := os.OpenFile(m.console, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	require.NoError(t, err)
	defer console.Close()
	cg := filepath.Join(m.lan.cg, m.Name)
	require.NoError(t, os.MkdirAll(cg, 0o755))
	init := exec.Command("/bin/sh", append([]string{"-c", initScript, "init", m.dir, cg, m.Name}, m.binds...)...)
	init.Stdout, init.Stderr = console, console
	init.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL, Cloneflags: syscall.CLONE_NEWNS |
		syscall.CLONE_NEWPID | syscall.CLONE_NEWNET | syscall.CLONE_NEWUTS | syscall.CLONE_NEWIPC}
	cable, err := init.StdinPipe()
	require.NoError(t, err)
	m.ended = make(chan struct{})
	started := make(chan error)
	go func() { // the kernel kills it with this thread, so the thread has to last
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := init.Start()
		started <- err
		if err == nil {
			_ = init.Wait()
			close(m.ended)
		}
	}()
	require.NoError(t, <-started)
	m.init = init
	ip := func(args ...string) {
		out, err := m.lan.Command("ip", args...).CombinedOutput()
		require.NoError(t, err, "ip %v: %s", args, out)
	}
	ip("link", "add", "name", m.Name, "type", "veth", "peer", "name", "eth0", "address", m.hardware,
		"netns", fmt.Sprint(init.Process.Pid))
	ip("link", "set", "dev", m.Name, "master", "lan", "up")
	_, err = fmt.Fprintln(cable, m.Address)
	require.NoError(t, err)
	state := ""
	for deadline := time.Now().Add(time.Minute); state != "running" && state != "degraded"; {
		require.True(t, time.Now().Before(deadline) && !m.isOff(), "%s does not boot (%s): %s", m.Name, state,
			m.Console())
		time.Sleep(50 * time.Millisecond)
		out, _ := m.Command("systemctl", "is-system-running").Output()
		state = strings.TrimSpace(string(out))
	}
	failed, _ := m.Command("systemctl", "--failed", "--plain", "--no-legend").Output()
	require.Empty(t, string(failed), "units of %s have failed", m.Name)
}

// Console returns what the machine has printed while it booted.
func (m *Machine) Console() string {
	b, _ := os.ReadFile(m.console)
	return string(b)
}

func (m *Machine) isOff() bool {
	select {
	case <-m.ended:
		return true
	default:
		return false
	}
}

// Command returns a command that root runs in the machine.
func (m *Machine) Command(name string, args ...string) *exec.Cmd {
	m.lan.t.Helper()
	require.NotNil(m.lan.t, m.init, "%s is off", m.Name)
	cmd := exec.Command("nsenter", append([]string{"-t", fmt.Sprint(m.init.Process.Pid), "-a", name}, args...)...)
	cmd.Env = []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", "LANG=C",
		noCloud}
	return cmd
}

// Cable connects the machine to the switch, or disconnects it.
func (m *Machine) Cable(connected bool) {
	m.lan.t.Helper()
	state := map[bool]string{true: "up", false: "down"}[connected]
	out, err := m.lan.Command("ip", "link", "set", "dev", m.Name, state).CombinedOutput()
	require.NoError(m.lan.t, err, "%s", out)
}

// PowerOff shuts the machine down in order.
func (m *Machine) PowerOff() {
	m.lan.t.Helper()
	_ = m.Command("systemctl", "poweroff").Run()
	select {
	case <-m.ended:
	case <-time.After(time.Minute):
		require.Fail(m.lan.t, "the machine does not end", "%s: %s", m.Name, m.Console())
	}
	m.init = nil
}

// Cut cuts the power. The files that the machine had written are there when it boots again, also those that were not
// yet durable.
func (m *Machine) Cut() {
	if m.init == nil {
		return
	}
	_ = m.lan.Command("ip", "link", "del", "dev", m.Name).Run() // first, so that nobody receives a reset
	_ = m.init.Process.Kill()
	<-m.ended
	m.init = nil
}
