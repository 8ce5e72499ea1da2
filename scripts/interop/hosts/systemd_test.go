//go:build interop

package hosts

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/scripts/interop/machine"
)

// sh runs a command as a user of the machine, which must succeed.
func sh(t *testing.T, m *machine.Machine, user, command string) string {
	t.Helper()
	r := finish(t, m.Command("setpriv", "--reuid", user, "--regid", user, "--init-groups", "sh", "-c", command))
	require.Zero(t, r.code, "%s: %s: %s%s", m.Name, command, r.stdout, r.stderr)
	return strings.TrimSpace(r.stdout)
}

// newUnits boots machines with the units as they are shipped, a unit for the real ZEO as docs/failover.md has it,
// and one directory that all see as /mnt/zodb.
func newUnits(t *testing.T, names ...string) (machines []*machine.Machine, shared string) {
	t.Helper()
	const python = "/opt/zope/bin/python" // a machine does not see a checkout that is below /tmp
	venv, err := filepath.Abs(filepath.Join(root, ".venv"))
	require.NoError(t, err)
	real, err := filepath.EvalSymlinks(filepath.Join(venv, "bin", "python"))
	require.NoError(t, err)
	lan, shared := machine.NewLAN(t), t.TempDir()
	require.NoError(t, os.Chmod(shared, 0o777))
	for _, name := range names {
		m := lan.Add(name)
		m.Bind(shared, "/mnt/zodb")
		m.Bind(venv, "/opt/zope")
		m.Bind(filepath.Dir(filepath.Dir(real)), filepath.Dir(filepath.Dir(real)))
		m.Bind(filepath.Dir(binary), "/mnt/built")
		for _, unit := range []string{"zodbrepl-watch@.service", "zodbrepl-backup.service", "zodbrepl-backup.timer"} {
			m.Write("/etc/systemd/system/"+unit, script(t, "systemd/"+unit), 0o644)
		}
		configure(m)
		m.Write("/etc/polkit-1/rules.d/zodbrepl.rules", script(t, "systemd/zodbrepl.rules"), 0o644)
		m.Write("/etc/systemd/system/zeo.service", "[Service]\nUser=zope\nTimeoutStopSec=10min\nRestart=on-failure\n"+
			"ExecStart="+python+" -m ZEO.runzeo -a /srv/zeo/sock -f /srv/zeo/Data.fs\n", 0o644)
		m.Boot()
		sh(t, m, "root", "install -m 755 /mnt/built/zodbrepl /usr/local/bin/; chmod 711 /root; "+
			"id zope 2>/dev/null || useradd --system zope; install -d -o zope -g zope /srv/zeo /var/backups/zodb")
		machines = append(machines, m)
	}
	return machines, shared
}

// configure writes the configuration of a machine.
func configure(m *machine.Machine, more ...string) {
	m.Write("/etc/zodbrepl/zodbrepl.yaml", "storages: {main: {data: /srv/zeo/Data.fs, from: /mnt/zodb, "+
		strings.Join(append(more, "repository: /mnt/zodb"), ", ")+"}}\n", 0o644)
}

func state(t *testing.T, m *machine.Machine, unit string) string {
	t.Helper()
	return strings.TrimSpace(finish(t, m.Command("systemctl", "is-active", unit)).stdout)
}

// handsOver makes a machine the standby, whose watch accepts a handover and starts ZEO by a command, and lets the
// master hand over to it.
func handsOver(t *testing.T, master, standby *machine.Machine, command string) {
	t.Helper()
	configure(standby, "accept-handover: true", "exec: '"+command+"'")
	sh(t, standby, "root", "systemctl start zodbrepl-watch@main")
	sh(t, master, "root", "systemctl stop zeo")
	sh(t, master, "zope", "zodbrepl handover --data /srv/zeo/Data.fs -r /mnt/zodb")
	until(t, "watch ends", func() bool { return state(t, standby, "zodbrepl-watch@main") != "active" })
}

// Under a real systemd, the server that the hook of a watch starts outlives the watch.
func TestAHandoverUnderTheUnitsStartsZEO(t *testing.T) {
	t.Parallel()
	machines, _ := newUnits(t, "bms1", "bms2")
	a, b := machines[0], machines[1]
	sh(t, a, "zope", "systemctl start zeo")
	until(t, "ZEO has made the database", func() bool {
		return a.Command("test", "-s", "/srv/zeo/Data.fs").Run() == nil
	})
	sh(t, a, "root", "systemctl start zodbrepl-backup")

	handsOver(t, a, b, "systemctl start zeo")
	require.Equal(t, "inactive", state(t, b, "zodbrepl-watch@main"), "it has done its work")
	require.Equal(t, "active", state(t, b, "zeo"))
	require.Contains(t, sh(t, b, "zope", "zodbrepl status --data /srv/zeo/Data.fs"), "lock       held by process")
	require.Empty(t, sh(t, b, "root", "journalctl -q -u zodbrepl-watch@main -p warning"))

	// A server in the service of watch ends with it, and watch says so.
	run := sh(t, a, "root", "sed -n s/^ExecStart=//p /etc/systemd/system/zeo.service")
	handsOver(t, b, a, "setsid "+run+" >/dev/null 2>&1 </dev/null &")
	until(t, "the unit fails", func() bool { return state(t, a, "zodbrepl-watch@main") == "failed" })
	require.Contains(t, sh(t, a, "root", "journalctl -q -u zodbrepl-watch@main -p err"),
		"belongs to the systemd service")
}

// Under a real systemd, commands of the site may send mails, for which exim has setuid and postfix setgid.
// And files get a group that the user is in.
func TestTheUnitsAllowMailsAndGroups(t *testing.T) {
	t.Parallel()
	machines, _ := newUnits(t, "bms1")
	m := machines[0]
	sh(t, m, "root", "groupadd readers; usermod -aG readers zope; "+
		"install -m 4755 /usr/bin/install /usr/local/bin/suid")
	units, err := filepath.Glob(filepath.Join(root, "scripts/systemd/*.service"))
	require.NoError(t, err)
	start := "systemctl daemon-reload"
	for _, path := range units {
		unit := filepath.Base(path)
		if unit == "zodbrepl-serve.service" {
			continue // it runs no command, and writes nothing
		}
		m.Write("/etc/systemd/system/"+unit, bytesOf(t, path), 0o644)
		m.Write("/etc/systemd/system/"+unit+".d/try.conf", "[Service]\nType=oneshot\nRestart=no\nExecStart=\n"+
			"ExecStart=suid -o mail -g mail /dev/null /var/mail/%p\n"+
			"ExecStart=install -g readers /dev/null /srv/zeo/%p\n", 0o644)
		start += " && systemctl start " + strings.Replace(unit, "@", "@main", 1)
	}
	sh(t, m, "root", start+" || { journalctl -q -o cat -u 'zodbrepl-*'; false; }")
}

// With the strict drop-in, the services back up, follow and take over, and a setuid program gains nothing.
func TestTheStrictServicesDoTheirWork(t *testing.T) {
	t.Parallel()
	machines, _ := newUnits(t, "bms1", "bms2")
	a, b := machines[0], machines[1]
	for _, m := range machines {
		m.Write("/etc/systemd/system/zodbrepl-.service.d/strict.conf", script(t, "systemd/strict.conf"), 0o644)
		for _, unit := range []string{"live@", "verify", "drill"} {
			unit = "zodbrepl-" + unit + ".service"
			m.Write("/etc/systemd/system/"+unit, script(t, "systemd/"+unit), 0o644)
		}
		sh(t, m, "root", "groupadd -g 4321 readers; usermod -aG readers zope; systemctl daemon-reload")
	}
	sh(t, a, "root", "chgrp readers /mnt/zodb; chmod 2777 /mnt/zodb; install -m 4755 /usr/bin/id /usr/local/bin/suid")
	configure(a, "after-backup: 'suid -un >/srv/zeo/user'")
	sh(t, a, "zope", "systemctl start zeo")
	until(t, "ZEO has made the database", func() bool {
		return a.Command("test", "-s", "/srv/zeo/Data.fs").Run() == nil
	})
	sh(t, a, "root", "chgrp readers /srv/zeo/Data.fs")
	sh(t, a, "root", "systemctl start zodbrepl-backup")
	configure(a)
	for _, unit := range []string{"verify", "drill", "live@main"} {
		sh(t, a, "root", "systemctl start zodbrepl-"+unit)
	}
	sh(t, a, "root", "systemctl stop zodbrepl-live@main")
	require.Equal(t, "zope", sh(t, a, "root", "cat /srv/zeo/user"))
	require.Equal(t, "readers drwxrwsrwx", sh(t, a, "root", "stat -c '%G %A' /mnt/zodb/log"))

	sh(t, b, "root", "chgrp readers /srv/zeo")
	handsOver(t, a, b, "systemctl start zeo")
	require.Equal(t, "active", state(t, b, "zeo"))
	require.Equal(t, "readers", sh(t, b, "root", "stat -c %G /srv/zeo/Data.fs"))
	for _, m := range machines {
		require.Empty(t, sh(t, m, "root", "journalctl -q -u 'zodbrepl-*' -p warning"))
	}
}

// The binary is replaced while watch runs, as docs/upgrade.md has it.
func TestTheBinaryIsReplacedUnderARunningWatch(t *testing.T) {
	t.Parallel()
	machines, shared := newUnits(t, "bms2")
	m := machines[0]
	master, into := filepath.Join(t.TempDir(), "Data.fs"), filepath.Join(t.TempDir(), "repo")
	mkdir(t, into)
	next := func() { // what the master does, on a host of its own
		commit(t, master, 3)
		good(t, "backup", "-f", master, "-r", into, "--target", shared)
		sh(t, m, "root", "chown -R zope: /mnt/zodb")
	}
	next()
	sh(t, m, "root", "systemctl start zodbrepl-watch@main")
	program := func() string {
		return sh(t, m, "root", "readlink /proc/$(systemctl show -P MainPID zodbrepl-watch@main)/exe")
	}
	follows := func() {
		t.Helper()
		next()
		until(t, "it follows", func() bool {
			r := finish(t, m.Command("cat", "/srv/zeo/Data.fs"))
			return r.stdout == bytesOf(t, master)
		})
	}
	follows()
	require.NotZero(t, finish(t, m.Command("cp", "/mnt/built/zodbrepl", "/usr/local/bin/zodbrepl")).code)
	sh(t, m, "root", "install -m 755 /mnt/built/zodbrepl /usr/local/bin/zodbrepl")
	require.Contains(t, program(), "(deleted)")
	follows()
	sh(t, m, "root", "systemctl restart zodbrepl-watch@main")
	require.Equal(t, "/usr/local/bin/zodbrepl", program())
	follows()
}
