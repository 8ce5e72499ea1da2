//go:build interop

// Package packages installs what make dist makes, and follows the README, the guide and the steps of an upgrade with
// it.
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

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/scripts/interop/built"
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
	dir, sums = built.Dist(t, root, umask), map[string]string{}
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
	require.Len(t, sums, 14, "2 binaries with their components, 2 .deb, .rpm, wheels and images, scripts, sums")
	output(t, exec.Command("sh", "-c", `cd "$0" && sha256sum --strict -c SHA256SUMS`, made))

	t.Run("the same source gives the same bytes, in another directory and with another umask", func(t *testing.T) {
		_, again := dist(t, "077")
		require.Equal(t, sums, again)
	})
	t.Run("pip installs the wheel", func(t *testing.T) { wheel(t, made) })
	t.Run("the archive, the image and the packages have the scripts", func(t *testing.T) { unpackScripts(t, made) })
	t.Run("dpkg and rpm install and remove", func(t *testing.T) { system(t, made) })
	t.Run("they upgrade the last release", func(t *testing.T) { upgrade(t, made) })
	t.Run("init converts the separate units", func(t *testing.T) { convert(t, made) })
	t.Run("a site follows the guide", func(t *testing.T) { followTheGuide(t, made) })
	t.Run("an agency hosts three sites", func(t *testing.T) { hostThreeSites(t, made) })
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
	requireScripts(t, dir+"/venv")
	output(t, exec.Command(python, append(pip, "uninstall", "-y", "zodbrepl")...))
	require.NoFileExists(t, dir+"/venv/bin/zodbrepl")
	require.NoDirExists(t, dir+"/venv/share/zodbrepl")
}

// requireScripts checks that a prefix has the scripts for a site's Python, for every user.
func requireScripts(t *testing.T, prefix string) {
	t.Helper()
	installed := prefix + "/share/zodbrepl"
	output(t, exec.Command("diff", "-r", "-x", "__pycache__", "-x", "zodbrepl.yaml", root+"/scripts/site", installed))
	require.Empty(t, output(t, exec.Command("find", installed, "!", "-perm", "-444")))
}

func unpackScripts(t *testing.T, made string) {
	prefix := t.TempDir()
	output(t, exec.Command("tar", "-C", prefix, "-xf", made+"/zodbrepl-scripts.tar.gz"))
	requireScripts(t, prefix)

	image := t.TempDir()
	output(t, exec.Command("sh", "-ec", `cd "$0"; tar -xf "$1"; tar -xf "$(ls -S blobs/sha256/* | head -n 1)"`, image,
		made+"/zodbrepl-linux-amd64.oci.tar"))
	requireScripts(t, image+"/usr")

	for _, unpack := range []string{`dpkg -x "$1"/*_amd64.deb .`, `rpm2archive - <"$1"/*.x86_64.rpm | tar -xz`} {
		dir := t.TempDir()
		output(t, exec.Command("bash", "-ec", `cd "$0"; `+unpack, dir, made))
		requireScripts(t, dir+"/usr")
	}
}

// system follows the README on two machines, and then removes the package.
func system(t *testing.T, made string) {
	p := newPair(t, made, "/mnt/dist")
	steps := p.readme()
	p.follow(steps[0])
	require.Equal(t, "disabled disabled inactive inactive", p.units(service), "the installation enables nothing")
	account := "getent passwd zope | cut -d: -f1,6; stat -c '%U %G %a' /var/backups/zodb"
	require.Equal(t, "zope:/srv/zeo\nzope zope 750", p.sh(p.bms1, account), "the user of the site stays as it is")
	require.Equal(t, "zope:/var/lib/zope\nzope zope 750", p.sh(p.bms2, account))
	require.Equal(t, p.sh(p.bms1, "id -u zope"), p.sh(p.bms2, "id -u zope"), "they share a directory")
	p.sh(p.bms2, "dpkg -L zodbrepl | grep /zodbrepl-backup.1; test -x /usr/lib/ocf/resource.d/zodbrepl/zodbrepl")
	require.Empty(t, p.sh(p.bms2, "dpkg-query -W -f '${Conffiles}' zodbrepl"), "an upgrade would ask about those")

	p.follow(steps[1 : len(steps)-1]...)
	require.Equal(t, "enabled disabled active inactive", p.units(service))
	p.replicates()
	for _, m := range p.up { // both see that all is well
		p.sh(m, "systemctl enable --now zodbrepl-serve")
		p.until(m, "curl -fsS http://localhost:8230/healthz")
	}
	requireRestarted(p, p.bms2, service, func() { p.sh(p.bms2, "dpkg -i zodbrepl_*_"+runtime.GOARCH+".deb") })
	p.follow(steps[len(steps)-1])

	// A removal leaves the data.
	kept := p.sh(p.bms2, "sha256sum /srv/zeo/Data.fs")
	const imported = "cd /usr/share/zodbrepl/zodbrepl_site; mkdir __pycache__; touch __pycache__/earlier.pyc"
	p.sh(p.bms2, imported)
	p.sh(p.bms2, "dpkg -r zodbrepl; test -e /etc/zodbrepl/zodbrepl.yaml; test ! -e /usr/bin/zodbrepl")
	p.sh(p.bms2, "test ! -e /usr/share/zodbrepl")
	require.Empty(t, p.sh(p.bms2, "find /etc/systemd/system -name 'zodbrepl*'"), "no unit is left enabled")
	p.sh(p.bms2, "dpkg -P zodbrepl; test ! -e /etc/zodbrepl; id zope")
	require.Equal(t, kept, p.sh(p.bms2, "sha256sum /srv/zeo/Data.fs"))

	// The .rpm has the same files and scripts.
	p.sh(p.bms2, rpm+"-i "+rpmFile)
	require.Equal(t, "disabled disabled inactive inactive", p.units(service))
	require.Contains(t, output(t, p.bms2.Command("sh", "-c", mainJob, "/srv/zeo")), "/usr/bin/zodbrepl")
	p.sh(p.bms2, imported)
	p.sh(p.bms2, rpm+"-e zodbrepl; test ! -e /usr/bin/zodbrepl; test -e /etc/zodbrepl/zodbrepl.yaml")
	p.sh(p.bms2, "test ! -e /usr/share/zodbrepl")
	require.Equal(t, kept, p.sh(p.bms2, "sha256sum /srv/zeo/Data.fs"))
}

const service = "zodbrepl@main"

const rpm = "rpm --force-debian --nodeps "

var rpmFile = "*." + map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[runtime.GOARCH] + ".rpm"
