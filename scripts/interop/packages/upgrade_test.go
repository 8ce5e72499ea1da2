//go:build interop

package packages

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/scripts/interop/built"
	"zodbrepl/scripts/interop/machine"
	"zodbrepl/scripts/interop/runbook"
)

const (
	lastRelease = "cbb7f2e6"
	lastVersion = "zodbrepl 1.2.0,"

	// separateUnits is a release whose README sets a pair up without the service.
	separateUnits = "c4ba9896"
)

// upgrade installs the packages that the last release has built, and then those in made.
func upgrade(t *testing.T, made string) {
	old := built.ReleaseDist(t, root, lastRelease)
	source := output(t, exec.Command(root+"/scripts/version.sh"))
	version := "zodbrepl " + strings.TrimSuffix(source, "-dirty") + ","

	t.Run("apt", func(t *testing.T) { upgradePair(t, old, made, version) })
	t.Run("rpm", func(t *testing.T) {
		p := newPair(t, old, "/mnt/old", made, "/mnt/dist")
		require.Contains(t, p.sh(p.bms1, rpm+"-i ../old/"+rpmFile+"; zodbrepl --version"), lastVersion)
		p.follow(p.releasedReadme(lastRelease)[1])
		requireRestarted(p, p.bms1, service, func() { p.sh(p.bms1, rpm+"-U "+rpmFile) })
		require.Contains(t, p.sh(p.bms1, "zodbrepl --version"), version)
	})
	t.Run("pip", func(t *testing.T) {
		venv := t.TempDir()
		output(t, exec.Command("python3", "-m", "venv", venv))
		install := func(dist string) string {
			output(t, exec.Command(venv+"/bin/pip", "install", "-U", "--no-index", "--find-links", dist, "zodbrepl"))
			return output(t, exec.Command(venv+"/bin/zodbrepl", "--version"))
		}
		require.Contains(t, install(old), lastVersion)
		require.Contains(t, install(made), version)
	})
}

// upgradePair follows the manual on a running pair: first on the standby, then on the master.
func upgradePair(t *testing.T, old, made, version string) {
	p := newPair(t, old, "/mnt/old", made, "/mnt/dist")
	p.dist = "/mnt/old"
	p.setUpAsReleased(lastRelease)
	p.replicates()
	p.sh(p.bms2, "systemctl preset zodbrepl-backup.timer; mv /var/backups/zodb /var/backups/moved")
	p.sh(p.bms2, "sed -i s,/var/backups/zodb,/var/backups/moved, /etc/zodbrepl/zodbrepl.yaml")

	p.dist = "/mnt/dist"
	for _, m := range []*machine.Machine{p.bms2, p.bms1} {
		require.Contains(t, p.sh(m, "zodbrepl --version"), lastVersion)
		p.up = []*machine.Machine{m}
		requireRestarted(p, m, service, func() {
			p.follow(runbook.Steps(t, root+"/docs/upgrade.md", "Upgrade")...)
		})
		require.Contains(t, p.sh(m, "zodbrepl --version"), version)
		p.replicates()
	}

	require.Equal(t, "enabled disabled active inactive", p.units(service))
	p.sh(p.bms2, "test ! -e /var/backups/zodb")
	require.Equal(t, "1", p.sh(p.bms1, "ls /mnt/zodb/*.fsz | wc -l"), "the upgrade needs no full backup")
	p.sh(p.bms1, "runuser -u zope -- zodbrepl verify")
}

// convert sets a pair up with separate units, and moves both hosts to the service.
func convert(t *testing.T, made string) {
	p := newPair(t, made, "/mnt/dist")
	p.setUpAsReleased(separateUnits)
	p.sh(p.bms1, "systemctl enable --now zodbrepl-drill.timer zodbrepl-prune.timer")
	p.replicates()
	const policy = "grep -E 'keep|prune' /etc/zodbrepl/zodbrepl.yaml"
	before := p.sh(p.bms1, policy)

	for range 2 { // it may be repeated
		p.follow(runbook.Steps(t, root+"/docs/upgrade.md", "Move to the service")...)
		p.replicates()
	}
	for _, m := range p.up {
		require.Equal(t, service+".service", p.sh(m, enabled), m.Name)
		require.Empty(t, p.sh(m, "systemctl list-units -q --state=active,failed 'zodbrepl-*'"), m.Name)
		p.until(m, "zodbrepl check")
	}
	require.Equal(t, before, p.sh(p.bms1, policy))
	require.Equal(t, "1", p.sh(p.bms1, "ls /mnt/zodb/*.fsz | wc -l"), "the move needs no full backup")
	p.sh(p.bms2, "zodbrepl status | grep 'role  *standby'")

	p.follow(runbook.Steps(t, root+"/docs/setup.md", "A strict sandbox")...)
	p.replicates()
	for _, m := range p.up {
		require.Equal(t, "yes", p.sh(m, "systemctl show -P NoNewPrivileges "+service))
		p.until(m, "zodbrepl check")
	}
}

// requireRestarted verifies that an upgrade restarts a unit, which stays enabled, and leaves the configuration alone.
func requireRestarted(p *pair, m *machine.Machine, unit string, upgrade func()) {
	p.t.Helper()
	const show = "cat /etc/zodbrepl/zodbrepl.yaml"
	process := p.sh(m, "systemctl show -P MainPID "+unit)
	configuration := p.sh(m, show)

	upgrade()
	p.sh(m, "systemctl is-active "+unit+"; systemctl is-enabled "+unit)
	require.NotEqual(p.t, process, p.sh(m, "systemctl show -P MainPID "+unit))
	require.Equal(p.t, configuration, p.sh(m, show))
}
