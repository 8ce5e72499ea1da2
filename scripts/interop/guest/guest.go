package guest

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// Guest is one host.
type Guest struct {
	Name    string
	Systemd bool     // without it, the guest boots faster
	Disks   []string // the files of more disks, from /dev/ubdb on

	lan       *LAN
	number    byte
	dir       string
	port      atomic.Pointer[net.Conn]
	unplugged atomic.Bool

	kernel   *exec.Cmd // nil while the power is off
	mains    *os.File  // see caretake
	serial   net.Conn
	requests atomic.Int64
	answers  sync.Map // a chan Result by the number of its request
}

// Result is that of a script.
type Result struct {
	Code   int
	Output string
}

// hang is the time after which a script counts as hanging.
const hang = 10 * time.Minute

// caretake runs a kernel, and kills its process group when standard input ends, also if the test was killed.
const caretake = `exec 9<&0 </dev/null; { read -r _ <&9; kill -KILL 0; } 3>&- 4>&- & exec "$@" 9<&-`

// Boot turns the power on, and returns when the guest is ready.
func (g *Guest) Boot() {
	t, l := g.lan.t, g.lan
	t.Helper()
	require.Nil(t, g.kernel, "%s runs", g.Name)
	console, err := os.Create(filepath.Join(g.dir, "console"))
	require.NoError(t, err)
	plug, mains, err := os.Pipe()
	require.NoError(t, err)
	port, card := l.socketPair(syscall.SOCK_SEQPACKET)
	serial, tty := l.socketPair(syscall.SOCK_STREAM)
	// On one core: each system call of a guest is a switch between two processes.
	cmd := exec.Command("sh", "-c", caretake, "guest", "taskset", "-c", nextCore(), l.image+"/kernel", "mem=512M",
		"ubd0=changes,"+l.image+"/disk", "root=/dev/ubda", "rw", "init=/init", "hostfs="+l.Shared, "uml_dir=.",
		"vec0:transport=fd,fd=3,vec=0", "con=null", "con0=null,fd:1", "ssl=null", "ssl0=fd:4",
		"NAME="+g.Name, fmt.Sprint("NUMBER=", g.number), fmt.Sprint("SYSTEMD=", g.Systemd))
	for i, disk := range g.Disks {
		cmd.Args = append(cmd.Args, fmt.Sprintf("ubd%d=%s", i+1, disk))
	}
	cmd.Dir, cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = g.dir, plug, console, console, []*os.File{card, tty}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	require.NoError(t, cmd.Start())
	for _, f := range []*os.File{console, plug, card, tty} {
		f.Close()
	}
	g.kernel, g.mains, g.serial = cmd, mains, serial
	ready := g.expect(0)
	go l.connect(g, port)
	go g.listen(serial)
	require.Zero(t, g.await(ready, "boot").Code, g.console())
	if g.Systemd {
		g.OK("until [ -e /run/systemd/private ]; do sleep 0.3; done; systemctl is-system-running --wait || :")
	}
}

// Cut cuts the power. The disks keep every write that they have accepted.
func (g *Guest) Cut() {
	if g.kernel == nil {
		return
	}
	_ = syscall.Kill(-g.kernel.Process.Pid, syscall.SIGKILL)
	_ = g.kernel.Wait()
	g.mains.Close()
	g.serial.Close()
	g.kernel = nil
}

// IsOn reports whether the guest has power.
func (g *Guest) IsOn() bool { return g.kernel != nil }

// Cable connects the guest to the switch, or disconnects it.
func (g *Guest) Cable(connected bool) { g.unplugged.Store(!connected) }

// Start starts a shell script as root. It ends at the first command that fails.
func (g *Guest) Start(script string) <-chan Result {
	g.lan.t.Helper()
	number := g.requests.Add(1)
	result := g.expect(number)
	require.NoError(g.lan.t, json.NewEncoder(g.serial).Encode([]any{number, script}), "%s: %s", g.Name, script)
	return result
}

// Run is Start, and waits for the result.
func (g *Guest) Run(script string) Result {
	g.lan.t.Helper()
	return g.await(g.Start(script), script)
}

// OK runs a script that must succeed, and returns its output.
func (g *Guest) OK(script string) string {
	g.lan.t.Helper()
	r := g.Run(script)
	require.Zero(g.lan.t, r.Code, "%s: %s\n%s", g.Name, script, r.Output)
	return strings.TrimSpace(r.Output)
}

func (g *Guest) expect(number int64) <-chan Result {
	result := make(chan Result, 1)
	g.answers.Store(number, result)
	return result
}

func (g *Guest) listen(serial net.Conn) {
	for in := json.NewDecoder(serial); ; {
		number, r := int64(0), Result{Code: -1} // a kernel that ends fails its boot
		err := in.Decode(&[]any{&number, &r.Code, &r.Output})
		if result, ok := g.answers.LoadAndDelete(number); ok {
			result.(chan Result) <- r
		}
		if err != nil {
			return
		}
	}
}

func (g *Guest) await(result <-chan Result, what string) (r Result) {
	g.lan.t.Helper()
	select {
	case r = <-result:
	case <-time.After(hang):
		require.Fail(g.lan.t, "a guest hangs", "%s: %s\n%s", g.Name, what, g.console())
	}
	return r
}

func (g *Guest) console() string {
	b, _ := os.ReadFile(filepath.Join(g.dir, "console"))
	return string(b)
}

var booted atomic.Int64

// nextCore returns the cores of this process in turn.
func nextCore() string {
	var allowed unix.CPUSet
	_ = unix.SchedGetaffinity(0, &allowed)
	for {
		if core := int(booted.Add(1) % 1024); allowed.IsSet(core) {
			return fmt.Sprint(core)
		}
	}
}
