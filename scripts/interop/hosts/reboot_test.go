//go:build interop

package hosts

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/scripts/interop/machine"
	"zodbrepl/scripts/interop/runbook"
)

// losesNothing shuts a master down, of which a commit is not backed up yet, and finds it in the repository.
func losesNothing(t *testing.T, m *machine.Machine, shared string) {
	t.Helper()
	commit(t, m.Path("/srv/zeo/Data.fs"), 2)
	m.PowerOff()
	recovered := filepath.Join(t.TempDir(), "Data.fs")
	good(t, "recover", "-r", shared, "-o", recovered)
	require.True(t, same(t, m.Path("/srv/zeo/Data.fs"), recovered), "the last backup was not made")
}

// backedUp returns a machine with a master that has made its first backup.
func backedUp(t *testing.T) (m *machine.Machine, shared string) {
	t.Helper()
	machines, shared := newUnits(t, "bms1")
	m = machines[0]
	commit(t, m.Path("/srv/zeo/Data.fs"), 4)
	sh(t, m, "root", "chown -R zope /srv/zeo")
	sh(t, m, "root", "systemctl start zodbrepl-backup")
	return m, shared
}

// keepalived ends while the host shuts down, and systemd starts no unit then.
func TestAShutdownOfTheMasterOfKeepalivedLosesNoCommit(t *testing.T) {
	t.Parallel()
	m, shared := backedUp(t)
	for _, name := range []string{"notify.sh", "check.sh", "zodbrepl.conf"} {
		m.Write("/scripts/keepalived/"+name, script(t, "keepalived/"+name), 0o644)
	}
	for _, step := range runbook.Steps(t, root+"/docs/*.md", "keepalived") {
		sh(t, m, step.User, "cd /; "+step.Command)
	}
	m.Write("/etc/keepalived/keepalived.conf", `global_defs {
	script_user root
	enable_script_security
}
vrrp_instance zodb {
	interface eth0
	virtual_router_id 51
	notify "/usr/local/lib/zodbrepl/notify.sh main"
}
`, 0o644)
	m.Write("/etc/default/zodbrepl", "ZODBREPL_ZEO_START=true ZODBREPL_ZEO_STOP=true ZODBREPL_BACKUP_START=true\n",
		0o644)
	sh(t, m, "root", "systemctl start keepalived")
	until(t, "the host is the master", func() bool {
		return strings.Contains(sh(t, m, "root", "journalctl -q -t zodbrepl-notify"), "ZEO and the backups run")
	})
	losesNothing(t, m, shared)
}

// Pacemaker demotes the master while systemd stops it. The command for the last backup is the one that the page has.
func TestAShutdownOfTheMasterOfPacemakerLosesNoCommit(t *testing.T) {
	t.Parallel()
	m, shared := backedUp(t)
	commands := ""
	for _, step := range runbook.Steps(t, root+"/docs/*.md", "The resources") {
		commands += step.Command + "\n"
	}
	command := regexp.MustCompile(`backup="([^"]+)"`).FindStringSubmatch(commands)
	require.NotNil(t, command)
	m.Write("/etc/systemd/system/demotes.service", "[Unit]\nAfter=remote-fs.target dbus.service\n[Service]\n"+
		"Type=oneshot\nRemainAfterExit=yes\nExecStart=true\nExecStop=sh -c '"+command[1]+"'\n", 0o644)
	sh(t, m, "root", "systemctl daemon-reload; systemctl start demotes")
	losesNothing(t, m, shared)
}
