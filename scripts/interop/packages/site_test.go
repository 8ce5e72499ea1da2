//go:build interop

package packages

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/scripts/interop/machine"
	"zodbrepl/scripts/interop/runbook"
)

const (
	root = "../../.."
	// patience is how long a condition may take to come true.
	patience = 2 * time.Minute
)

const zeoConf = `<zeo>
  address 8100
</zeo>
<filestorage 1>
  path /srv/zeo/Data.fs
  blob-dir /srv/zeo/blobs
</filestorage>
`

// site is machines with systemd and a zeo.conf, on which an operator follows the manual.
type site struct {
	t    *testing.T
	lan  *machine.LAN
	up   []*machine.Machine // "every" host of a runbook
	dist string             // the directory with the packages, in the machines
	fill []string           // pairs of a placeholder in the manual and its value

	answers answers // nil: init has no terminal
}

func newSite(t *testing.T) *site {
	return &site{t: t, lan: machine.NewLAN(t), dist: "/mnt/dist",
		fill: []string{"_amd64.deb", "_" + runtime.GOARCH + ".deb"}}
}

// boot starts a machine that has neither zodbrepl nor the user zope, whatever the host of the test has.
func (s *site) boot(m *machine.Machine) {
	s.t.Helper()
	m.Boot()
	s.up = append(s.up, m)
	s.sh(m, "rm -f /usr/local/bin/zodbrepl; ! id zope || userdel zope")
	m.Write("/srv/zeo/etc/zeo.conf", zeoConf, 0o644)
	s.t.Cleanup(func() { s.explainFailure(m) })
}

// explainFailure logs the state of a running machine if the test has failed.
func (s *site) explainFailure(m *machine.Machine) {
	if !s.t.Failed() || !slices.Contains(s.up, m) {
		return
	}
	const script = "journalctl -n 60 -u 'zodbrepl*' -u zeo; ls -l /srv/zeo; runuser -u zope -- zodbrepl status"
	out, _ := m.Command("sh", "-c", script).CombinedOutput()
	s.t.Logf("%s:\n%s", m.Name, out)
}

// command returns a shell command of root, in the directory of the packages, or of zope, in its home.
func (s *site) command(m *machine.Machine, user, script string) *exec.Cmd {
	if user == "root" {
		return m.Command("sh", "-ec", "cd "+s.dist+"; "+script)
	}
	return m.Command("su", "-s", "/bin/bash", "-", user, "-c", script)
}

// sh runs a command of root that must succeed, and returns its output.
func (s *site) sh(m *machine.Machine, script string) string {
	s.t.Helper()
	return output(s.t, s.command(m, "root", script))
}

// until repeats a command of root until it succeeds.
func (s *site) until(m *machine.Machine, script string) {
	s.t.Helper()
	require.Eventually(s.t, func() bool { return s.command(m, "root", script).Run() == nil },
		patience, 100*time.Millisecond, "on %s: %s", m.Name, script)
}

// follow does the steps of a runbook, each on its hosts.
func (s *site) follow(steps ...runbook.Step) {
	s.t.Helper()
	values := strings.NewReplacer(s.fill...)
	for _, step := range steps {
		step.Command = values.Replace(step.Command)
		step.Sees = append([]string(nil), step.Sees...)
		for i, line := range step.Sees {
			step.Sees[i] = values.Replace(line)
		}

		isDone := false
		for _, m := range s.up {
			if step.Host == "every" || step.Host == m.Name {
				step.Follow(s.t, patience, func() (int, string) { return s.run(m, step) })
				isDone = true
			}
		}
		require.True(s.t, isDone, "%s:%d: %s is not running", step.Page, step.Line, step.Host)
	}
}

func (s *site) run(m *machine.Machine, step runbook.Step) (code int, output string) {
	defer func() { s.t.Logf("%s# %s\n%s", m.Name, step.Command, output) }()
	if s.answers != nil && strings.HasPrefix(step.Command, "zodbrepl init ") {
		return s.atTerminal(m, step.Command)
	}

	cmd := s.command(m, step.User, step.Command)
	out, err := cmd.CombinedOutput()
	if exit := (*exec.ExitError)(nil); !errors.As(err, &exit) {
		require.NoError(s.t, err)
	}
	return cmd.ProcessState.ExitCode(), string(out)
}

// pair is the two hosts of the README, with a shared directory.
type pair struct {
	*site
	bms1, bms2 *machine.Machine
	data       string // the Data.fs of bms1, on the host of the test
}

// newPair boots the hosts. binds are pairs of a directory of this host and its path in the machines.
func newPair(t *testing.T, binds ...string) *pair {
	zeo := t.TempDir()
	p := &pair{site: newSite(t), data: filepath.Join(zeo, "Data.fs")}
	commit(t, p.data)
	require.NoError(t, os.Mkdir(filepath.Join(zeo, "blobs"), 0o755))
	binds = append(binds, t.TempDir(), "/mnt/zodb")

	p.bms1 = p.lan.Add("bms1")
	p.bms2 = p.lan.Add("bms2")
	p.bms1.Bind(zeo, "/srv/zeo")
	for _, m := range []*machine.Machine{p.bms1, p.bms2} {
		for i := 0; i < len(binds); i += 2 {
			m.Bind(binds[i], binds[i+1])
		}
		p.boot(m)
	}
	p.sh(p.bms1, "useradd --system --user-group --home-dir /srv/zeo zope; chown -R zope: /srv/zeo /mnt/zodb")
	return p
}

// readme returns the steps of the README: the installation first, and the promotion last.
func (p *pair) readme() []runbook.Step {
	return runbook.Steps(p.t, root+"/README.md", "A pair of hosts in ten minutes")
}

// releasedReadme returns the same steps as a release had them.
func (p *pair) releasedReadme(release string) []runbook.Step {
	page := filepath.Join(p.t.TempDir(), "README.md")
	text := output(p.t, exec.Command("git", "-C", root, "show", release+":README.md"))
	require.NoError(p.t, os.WriteFile(page, []byte(text), 0o644))
	return runbook.Steps(p.t, page, "A pair of hosts in ten minutes")
}

// setUpAsReleased follows that README up to the promotion. The steps for separate units do not wait for a backup.
func (p *pair) setUpAsReleased(release string) {
	p.t.Helper()
	steps := p.releasedReadme(release)
	standby := slices.IndexFunc(steps, func(s runbook.Step) bool { return s.Host == p.bms2.Name })
	p.follow(steps[:standby]...)
	p.until(p.bms1, "test -e /mnt/zodb/log/00001-0000000001")
	p.follow(steps[standby : len(steps)-1]...)
}

// replicates commits on bms1, and waits until bms2 has that.
func (p *pair) replicates() {
	p.t.Helper()
	commit(p.t, p.data)
	require.Eventually(p.t, func() bool {
		return exec.Command("cmp", "-s", p.data, p.bms2.Path("/srv/zeo/Data.fs")).Run() == nil
	}, patience, 50*time.Millisecond)
}

// units returns whether a unit and the backup timer of bms2 are enabled, and whether they run.
func (p *pair) units(unit string) string {
	out, _ := p.bms2.Command("sh", "-c", "for is in enabled active; do "+
		"systemctl is-$is "+unit+" zodbrepl-backup.timer; done").Output()
	return strings.Join(strings.Fields(string(out)), " ")
}
