//go:build interop

package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/scripts/interop/built"
	"zodbrepl/scripts/interop/machine"
	"zodbrepl/scripts/interop/runbook"
	"zodbrepl/scripts/interop/userspace"
)

// binary is the real command, built once.
var binary string

const (
	root = "../../.."
	// patience is how long a condition may take to come true. Pacemaker repeats what has failed after a minute.
	patience = 5 * time.Minute
	zope     = 950 // the user and the group
	address  = "10.77.0.100"
)

func TestMain(m *testing.M) {
	userspace.Main()
	built.Main(m, root, &binary)
}

// host is a machine that the power switch of the cluster may cut and start at any time.
type host struct {
	*machine.Machine
	mu        sync.Mutex
	on        bool
	switching atomic.Bool // the power
}

var errOff = errors.New("the machine is off")

func (h *host) cut() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.switching.Store(true)
	defer h.switching.Store(false)
	h.Cut()
	h.on = false
}

func (h *host) boot() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.switching.Store(true)
	defer h.switching.Store(false)
	if !h.on {
		h.Boot()
		h.on = true
	}
}

// unplug cuts the line of the host.
func (h *host) unplug() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.on {
		h.Cable(false)
	}
}

// sh runs a script as root.
func (h *host) sh(script string) (string, error) {
	h.mu.Lock()
	if !h.on {
		h.mu.Unlock()
		return "", errOff
	}
	cmd := h.Command("timeout", "300", "/bin/bash", "-c", script)
	h.mu.Unlock()
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// site is the cluster, and the client that writes to it.
type site struct {
	t       *testing.T
	lan     *machine.LAN
	hosts   []*host
	share   string      // that all hosts see
	server  *os.Process // of the share
	disk    string      // of the server
	power   string      // requests to the power switch, and its answers
	booting sync.WaitGroup
	switched
	client *client
	logs   *logs
	lost   tids                       // the tids of the commits that were lost, and named
	gaps   map[string][]time.Duration // of the client, for each fault
	twice  atomic.Bool                // more than one ZEO ran at the same time
}

// switched is what the power switch does with requests. With cuts, machines stay off.
type switched struct{ fails, hangs, cuts atomic.Bool }

const zeoUnit = `[Service]
User=zope
ExecStart=/opt/zope/bin/python -m ZEO.runzeo -a 0.0.0.0:8100 -f /srv/zeo/Data.fs
TimeoutStopSec=10min
Restart=on-failure
`

// often makes a backup every two seconds.
const often = "[Timer]\nOnCalendar=\nOnActiveSec=0\nOnCalendar=*:*:0/2\nAccuracySec=100ms\n"

// newSite boots the machines, with what every host of the chapter must have.
func newSite(t *testing.T) *site {
	t.Helper()
	s := &site{t: t, lost: tids{}, gaps: map[string][]time.Duration{}, share: t.TempDir(),
		disk: t.TempDir(), power: t.TempDir()}
	s.logs = newLogs(t)
	out, err := exec.Command("mount", "-t", "tmpfs", "-o", "mode=755,uid=950,gid=950,size=1g", "tmpfs",
		s.disk).CombinedOutput()
	require.NoError(t, err, "%s", out)
	t.Cleanup(func() { _ = exec.Command("umount", "-l", s.disk).Run() })
	s.server = userspace.Serve(t, userspace.Usual, s.disk, s.share)
	s.lan = machine.NewLAN(t)
	key := make([]byte, 256)
	_, _ = rand.Read(key)
	venv, err := filepath.EvalSymlinks(filepath.Join(root, ".venv"))
	require.NoError(t, err)
	python, err := filepath.EvalSymlinks(filepath.Join(venv, "bin/python"))
	require.NoError(t, err)
	for _, name := range []string{"bms1", "bms2", "bms3"} {
		s.hosts = append(s.hosts, &host{Machine: s.lan.Add(name)})
	}
	var booted sync.WaitGroup
	for _, h := range s.hosts {
		for path, line := range map[string]string{"/etc/passwd": "zope:x:950:950::/home/zope:/bin/bash\n",
			"/etc/group": "zope:x:950:\n", "/etc/shadow": "zope:*:19000::::::\n"} {
			b, err := os.ReadFile(path)
			require.NoError(t, err)
			h.Write(path, string(b)+line, 0o644)
		}
		h.Write("/etc/systemd/journald.conf.d/keep.conf", "[Journal]\nStorage=persistent\n", 0o644)
		h.Write("/etc/corosync/authkey", string(key), 0o400)
		h.Write("/etc/corosync/corosync.conf", "", 0o644)
		h.Write("/etc/systemd/system/multi-user.target.d/ssh.conf", "[Unit]\nWants=ssh.service\n", 0o644)
		h.Write("/etc/systemd/system/zeo.service", zeoUnit, 0o644)
		h.Write("/etc/systemd/system/zodbrepl-backup.timer.d/often.conf", often, 0o644)
		for _, unit := range []string{"zodbrepl-backup.service", "zodbrepl-backup.timer", "zodbrepl-watch@.service"} {
			h.install("scripts/systemd/"+unit, "/etc/systemd/system/"+unit, 0o644)
		}
		h.install("scripts/ocf/zodbrepl", "/usr/lib/ocf/resource.d/zodbrepl/zodbrepl", 0o755)
		h.install("scripts/interop/cluster/fence_apc", "/usr/sbin/fence_apc", 0o755)
		h.Bind(binary, "/usr/local/bin/zodbrepl")
		h.Bind(venv, "/opt/zope")
		if prefix := filepath.Dir(filepath.Dir(python)); prefix != "/usr" {
			h.Bind(prefix, prefix)
			require.NoError(t, os.Chmod(h.Path("/root"), 0o711)) // it may be there
		}
		h.Bind(s.share, "/mnt/zodb")
		h.Bind(s.power, "/run/power")
		booted.Go(func() {
			h.boot()
			s.ok(h, "install -d -o zope -g zope /srv/zeo /home/zope; "+
				"install -d -o hacluster -g haclient -m 770 /var/log/pacemaker")
		})
	}
	booted.Wait()
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { s.switchPower(ctx) })
	running.Go(func() { s.countServers(ctx) })
	t.Cleanup(func() {
		if t.Failed() {
			s.report()
		}
		cancel()
		running.Wait()
		s.booting.Wait()
		s.saveLogs()
	})
	return s
}

func (h *host) install(from, to string, mode os.FileMode) {
	b, err := os.ReadFile(filepath.Join(root, from))
	if err != nil {
		panic(err)
	}
	h.Write(to, string(b), mode)
}

// switchPower answers the fence agents until ctx ends.
func (s *site) switchPower(ctx context.Context) {
	for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
		requests, _ := filepath.Glob(filepath.Join(s.power, "*.request"))
		for _, path := range requests {
			b, err := os.ReadFile(path)
			if err != nil || s.hangs.Load() {
				continue
			}
			_ = os.Remove(path)
			code := 1
			if !s.fails.Load() {
				code = s.doPower(string(b))
			}
			answer := strings.TrimSuffix(path, "request")
			_ = os.WriteFile(answer+"new", []byte(fmt.Sprint(code)), 0o644)
			_ = os.Rename(answer+"new", answer+"answer")
		}
	}
}

// doPower does one request, and returns the exit code of the fence agent.
func (s *site) doPower(request string) int {
	var action string
	var plug int
	if _, err := fmt.Sscan(request, &action, &plug); err != nil || plug < 1 || plug > len(s.hosts) {
		return 1
	}
	h := s.hosts[plug-1]
	if action != "status" {
		s.logf("power: %s %s", action, h.Name)
	}
	switch action {
	case "off":
		h.cut()
	case "on":
		h.boot()
	case "reboot":
		h.cut()
		if !s.cuts.Load() {
			s.booting.Go(h.boot) // a power switch does not wait for it
		}
	case "status":
		h.mu.Lock()
		defer h.mu.Unlock()
		if !h.on {
			return 2
		}
	}
	return 0
}

func now() string { return time.Now().Format("15:04:05.000") }

// serves reports whether a ZEO server listens on the host. It opens Data.fs for writing before.
func (h *host) serves() bool {
	if h.switching.Load() {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.on {
		return false
	}
	b, _ := os.ReadFile(h.Path("/proc/1/net/tcp"))
	return strings.Contains(string(b), "00000000:1FA4 00000000:0000 0A") // port 8100, listening
}

// countServers notices when two ZEO servers run at the same time.
func (s *site) countServers(ctx context.Context) {
	for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
		n := 0
		for _, h := range s.hosts {
			if h.serves() {
				n++
			}
		}
		if n > 1 {
			s.twice.Store(true)
		}
	}
}

// master returns the host on which ZEO runs, nil if there is none.
func (s *site) master() *host {
	for _, h := range s.hosts {
		if h.serves() {
			return h
		}
	}
	return nil
}

func (s *site) ok(h *host, script string) string {
	s.t.Helper()
	out, err := h.sh(script)
	require.NoError(s.t, err, "%s: %s\n%s", h.Name, script, out)
	return out
}

var publicKey = regexp.MustCompile(`ssh-ed25519 AAAA\.\.\. zope@bms(\d)`)

// follow does what a section of the manual says, with other names.
func (s *site) follow(heading string, names ...string) {
	s.t.Helper()
	other := strings.NewReplacer(append(names, "10.0.0.5", address)...)
	scripts := map[string]string{}
	var order []string
	// The steps of a block are one script.
	for _, step := range runbook.Steps(s.t, root+"/docs/*.md", heading) {
		key := step.Host + " " + step.User
		if len(order) == 0 || order[len(order)-1] != key {
			s.run(order, scripts)
			order, scripts = []string{key}, map[string]string{}
		}
		command := publicKey.ReplaceAllStringFunc(other.Replace(step.Command), func(key string) string {
			return s.ok(s.hosts[key[len(key)-1]-'1'], "cat /home/zope/.ssh/zodbship.pub")
		})
		scripts[key] += command + "\n"
	}
	s.run(order, scripts)
}

func (s *site) run(order []string, scripts map[string]string) {
	s.t.Helper()
	for _, key := range order {
		name, user, _ := strings.Cut(key, " ")
		script := "set -e\n" + scripts[key]
		if user != "root" {
			script = fmt.Sprintf("export HOME=/home/%[1]s; cd\n"+
				"setpriv --reuid %[1]s --regid %[1]s --init-groups bash <<'SCRIPT'\n%[2]sSCRIPT", user, script)
		}
		var done sync.WaitGroup
		for _, h := range s.hosts {
			if name == "every" || name == h.Name {
				done.Go(func() { s.ok(h, script) })
			}
		}
		done.Wait()
	}
}

func (s *site) until(what string, ok func() bool) {
	s.t.Helper()
	limit := patience
	if searching() { // they may run at the lowest priority
		limit *= 6
	}
	for deadline := time.Now().Add(limit); !ok(); time.Sleep(100 * time.Millisecond) {
		require.True(s.t, time.Now().Before(deadline), "waiting in vain: %s", what)
	}
}

// report logs what a person would look at.
func (s *site) report() {
	for _, h := range s.hosts {
		out, _ := h.sh("crm_mon -1rfA; journalctl -q --no-pager -n 60 -t pacemaker-controld -t pacemaker-schedulerd " +
			"-t pacemaker-execd -t zodbrepl -t zodbrepl-backup -t systemd -p 5; tail -n 20 /var/log/zodbrepl-*.log; " +
			"zodbrepl status --data /srv/zeo/Data.fs --from /mnt/zodb")
		s.t.Logf("%s:\n%s", h.Name, out)
	}
}
