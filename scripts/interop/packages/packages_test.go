//go:build interop

// Package packages installs what make dist makes, and does the main job with it: a backup is made, verified and
// recovered.
package packages

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/scripts/interop/built"
	"zodbrepl/scripts/interop/machine"
	"zodbrepl/scripts/interop/runbook"
)

func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s: %s", cmd, out)
	return strings.TrimSpace(string(out))
}

// dist runs make dist in a copy of the checkout, and returns the SHA-256 of each file by its path.
func dist(t *testing.T, umask string) (dir string, sums map[string]string) {
	t.Helper()
	dir, sums = built.Dist(t, "../../..", umask), map[string]string{}
	files, err := filepath.Glob(filepath.Join(dir, "*"))
	require.NoError(t, err)
	for _, f := range files {
		b, err := os.ReadFile(f)
		require.NoError(t, err)
		sums[filepath.Base(f)] = fmt.Sprintf("%x", sha256.Sum256(b))
	}
	return dir, sums
}

// commit writes transactions to a Data.fs.
func commit(t *testing.T, data string) {
	t.Helper()
	open := fixtures.Open
	if _, err := os.Stat(data); err != nil {
		open = fixtures.Create
	}
	g, err := open(data, fixtures.Options{NoSync: true})
	require.NoError(t, err)
	rng := rand.New(rand.NewPCG(uint64(g.Size()), 1))
	for range 5 {
		_, err := g.CommitRandom(rng, 3, 500)
		require.NoError(t, err)
	}
	require.NoError(t, g.Close())
}

// mainJob makes a backup of the Data.fs in a directory, verifies it and recovers it.
const mainJob = `set -e; cd "$0"; rm -rf repo out.fs; mkdir repo
	zodbrepl backup -f Data.fs -r repo --no-blobs; zodbrepl verify -r repo
	zodbrepl recover -r repo -o out.fs --no-blobs; cmp Data.fs out.fs; command -v zodbrepl`

func TestThePackages(t *testing.T) {
	made, sums := dist(t, "022")
	require.Len(t, sums, 13, "2 binaries with their components, 2 .deb, .rpm, wheels and images, and the sums")
	output(t, exec.Command("sh", "-c", `cd "$0" && sha256sum --strict -c SHA256SUMS`, made))

	t.Run("the same source gives the same bytes, in another directory and with another umask", func(t *testing.T) {
		_, again := dist(t, "077")
		require.Equal(t, sums, again)
	})
	t.Run("pip installs the wheel", func(t *testing.T) { wheel(t, made) })
	t.Run("dpkg and rpm install, upgrade and remove", func(t *testing.T) { system(t, made) })
}

func wheel(t *testing.T, made string) {
	dir := t.TempDir()
	commit(t, filepath.Join(dir, "Data.fs"))
	output(t, exec.Command("python3", "-m", "venv", dir+"/venv"))
	pip := []string{"-m", "pip", "--disable-pip-version-check"}
	python := dir + "/venv/bin/python"
	output(t, exec.Command(python, append(pip, "install", "--no-index", "--find-links", made, "zodbrepl")...))
	job := exec.Command("sh", "-c", mainJob, dir)
	job.Env = append(os.Environ(), "PATH="+dir+"/venv/bin:"+os.Getenv("PATH"))
	require.Contains(t, output(t, job), dir+"/venv/bin/zodbrepl")
	require.FileExists(t, dir+"/venv/share/man/man1/zodbrepl-backup.1")
	output(t, exec.Command(python, append(pip, "uninstall", "-y", "zodbrepl")...))
	require.NoFileExists(t, dir+"/venv/bin/zodbrepl")
}

// system follows the README on two machines, and then upgrades and removes the package.
func system(t *testing.T, made string) {
	shared, zeo := t.TempDir(), t.TempDir()
	data := filepath.Join(zeo, "Data.fs")
	commit(t, data)
	require.NoError(t, os.Mkdir(filepath.Join(zeo, "blobs"), 0o755))
	lan := machine.NewLAN(t)
	bms1, bms2 := lan.Add("bms1"), lan.Add("bms2")
	bms1.Bind(zeo, "/srv/zeo")
	sh := func(m *machine.Machine, command string) string {
		t.Helper()
		return output(t, m.Command("sh", "-ec", "cd /mnt/dist; "+command))
	}
	for _, m := range []*machine.Machine{bms1, bms2} {
		m.Bind(made, "/mnt/dist")
		m.Bind(shared, "/mnt/zodb")
		m.Boot()
		// What the host of the test has by another way does not count.
		sh(m, "rm -f /usr/local/bin/zodbrepl; ! id zope || userdel zope")
		sh(m, `mkdir -p /srv/zeo/etc; printf '%s\n' '<filestorage 1>' 'path /srv/zeo/Data.fs' \
			'blob-dir /srv/zeo/blobs' '</filestorage>' >/srv/zeo/etc/zeo.conf`)
	}
	sh(bms1, "useradd --system --user-group --home-dir /srv/zeo zope; chown -R zope: /srv/zeo /mnt/zodb")
	units := func() string { // whether they are enabled, and whether they run
		out, _ := bms2.Command("sh", "-c", "for is in enabled active; do "+
			"systemctl is-$is zodbrepl-watch@main zodbrepl-backup.timer; done").Output()
		return strings.Join(strings.Fields(string(out)), " ")
	}
	follow := func(step runbook.Step) {
		t.Helper()
		command := strings.ReplaceAll(step.Command, "_amd64.deb", "_"+runtime.GOARCH+".deb")
		if step.User != "root" {
			command = "runuser -u " + step.User + " -- " + command
		}
		for _, m := range []*machine.Machine{bms1, bms2} {
			if step.Host != "every" && step.Host != m.Name {
				continue
			}
			out := sh(m, command)
			require.Eventually(t, func() bool {
				for _, want := range step.Sees {
					if !runbook.Seen(out, want) {
						out = sh(m, command)
						return false
					}
				}
				return true
			}, 3*time.Minute, 100*time.Millisecond, "README.md:%d: %s", step.Line, command)
		}
	}
	continues := func() { // bms2 gets the next transactions
		t.Helper()
		commit(t, data)
		require.Eventually(t, func() bool {
			return exec.Command("cmp", "-s", data, bms2.Path("/srv/zeo/Data.fs")).Run() == nil
		}, 3*time.Minute, 50*time.Millisecond)
	}

	steps := runbook.Steps(t, "../../../README.md", "A pair of hosts in ten minutes")
	follow(steps[0])
	require.Equal(t, "disabled disabled inactive inactive", units(), "nothing is enabled by the installation")
	account := "getent passwd zope | cut -d: -f1,6; stat -c '%U %G %a' /var/backups/zodb"
	require.Equal(t, "zope:/srv/zeo\nzope zope 750", sh(bms1, account), "the user of the site stays as it is")
	require.Equal(t, "zope:/var/lib/zope\nzope zope 750", sh(bms2, account))
	require.Equal(t, sh(bms1, "id -u zope"), sh(bms2, "id -u zope"), "they share a directory")
	sh(bms2, "dpkg -L zodbrepl | grep /zodbrepl-backup.1; test -x /usr/lib/ocf/resource.d/zodbrepl/zodbrepl")
	promotion := steps[len(steps)-1]
	for _, step := range steps[1 : len(steps)-1] {
		follow(step)
	}
	require.Equal(t, "enabled disabled active inactive", units())
	continues()
	for _, m := range []*machine.Machine{bms1, bms2} { // both see that all is well
		sh(m, "systemctl enable --now zodbrepl-serve; "+
			"timeout 60 sh -c 'until curl -fsS http://localhost:8230/healthz; do sleep 0.1; done'")
	}

	// An upgrade restarts a watch that runs, asks nothing, and changes neither its settings nor its Data.fs.
	sh(bms2, "systemctl preset zodbrepl-backup.timer")
	require.Empty(t, sh(bms2, "dpkg-query -W -f '${Conffiles}' zodbrepl"))
	before := sh(bms2, "systemctl show -P MainPID zodbrepl-watch@main")
	config := sh(bms2, "cat /etc/zodbrepl/zodbrepl.yaml")
	sh(bms2, "rm -r /var/backups/zodb; dpkg -i *_"+runtime.GOARCH+".deb; test ! -e /var/backups/zodb")
	require.Equal(t, config, sh(bms2, "cat /etc/zodbrepl/zodbrepl.yaml"))
	require.NotEqual(t, before, sh(bms2, "systemctl show -P MainPID zodbrepl-watch@main"))
	require.Equal(t, "enabled disabled active inactive", units())
	continues()
	follow(promotion)

	// A removal leaves the data.
	kept := sh(bms2, "sha256sum /srv/zeo/Data.fs")
	sh(bms2, "dpkg -r zodbrepl; test -e /etc/zodbrepl/zodbrepl.yaml; test ! -e /usr/bin/zodbrepl")
	require.Empty(t, sh(bms2, "find /etc/systemd/system -name 'zodbrepl*'"), "no unit is left enabled")
	sh(bms2, "dpkg -P zodbrepl; test ! -e /etc/zodbrepl; id zope")
	require.Equal(t, kept, sh(bms2, "sha256sum /srv/zeo/Data.fs"))

	// The .rpm has the same files and scripts.
	rpm := "rpm --force-debian --nodeps "
	sh(bms2, rpm+"-i *."+map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[runtime.GOARCH]+".rpm")
	require.Equal(t, "disabled disabled inactive inactive", units())
	require.Contains(t, output(t, bms2.Command("sh", "-c", mainJob, "/srv/zeo")), "/usr/bin/zodbrepl")
	sh(bms2, rpm+"-e zodbrepl; test ! -e /usr/bin/zodbrepl; test -e /etc/zodbrepl/zodbrepl.yaml")
	require.Equal(t, kept, sh(bms2, "sha256sum /srv/zeo/Data.fs"))
}
