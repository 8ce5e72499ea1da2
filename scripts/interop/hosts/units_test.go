//go:build interop

package hosts

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
)

// installed are the units, in a directory of a test, and the configuration for a master and its standby.
type installed struct {
	dir, config, data, repository, share, standby, address string
}

func install(t *testing.T) installed {
	t.Helper()
	dir := t.TempDir()
	i := installed{dir: dir, config: filepath.Join(dir, "zodbrepl.yaml"), address: testkit.FreeAddress(t),
		data: filepath.Join(mkdir(t, dir, "zeo"), "Data.fs"), repository: mkdir(t, dir, "backups"),
		share: mkdir(t, dir, "mnt"), standby: filepath.Join(mkdir(t, dir, "standby"), "Data.fs")}
	config := fmt.Sprintf("keep: {last: 1}\nstorages:\n  main: {data: %s, repository: %s, targets: [%s]}\n"+
		"  copy: {data: %s, from: %s, http: '%s'}\n", i.data, i.repository, i.share, i.standby, i.share, i.address)
	require.NoError(t, os.WriteFile(i.config, []byte(config), 0o644))
	units, err := filepath.Glob(filepath.Join(root, "scripts/systemd/zodbrepl[\\-@]*"))
	require.NoError(t, err)
	for _, unit := range units {
		text := strings.Replace(bytesOf(t, unit), "\nExecStart=zodbrepl ", "\nExecStart="+binary+" ", 1)
		require.NoError(t, os.WriteFile(filepath.Join(dir, filepath.Base(unit)), []byte(text), 0o644))
	}
	return i
}

// exec runs the ExecStart of a unit, with variables in its environment.
func (i installed) exec(t *testing.T, unit string, set ...string) *exec.Cmd {
	t.Helper()
	name, instance, _ := strings.Cut(unit, "@")
	if instance != "" {
		name += "@"
	}
	line := regexp.MustCompile(`(?m)^ExecStart=(.*)$`).FindStringSubmatch(bytesOf(t, filepath.Join(i.dir,
		name+".service")))
	require.NotNil(t, line)
	words := strings.Fields(strings.ReplaceAll(line[1], "%i", instance))
	cmd := exec.Command(words[0], words[1:]...)
	cmd.Env = append(os.Environ(), append(set, "ZODBREPL_CONFIG="+i.config)...)
	return cmd
}

func TestSystemdTakesTheUnits(t *testing.T) {
	t.Parallel()
	i := install(t)
	units, err := filepath.Glob(filepath.Join(i.dir, "zodbrepl[\\-@]*"))
	require.NoError(t, err)
	require.NotEmpty(t, units)
	require.Equal(t, result{}, finish(t, exec.Command("systemd-analyze", append([]string{"verify"}, units...)...)))
	for _, unit := range units {
		if filepath.Ext(unit) != ".service" {
			continue
		}
		threshold := "--threshold=65" // of 100: a mail needs programs with setuid
		if filepath.Base(unit) == "zodbrepl-serve.service" {
			threshold = "--threshold=20" // it sends none
		}
		r := finish(t, exec.Command("systemd-analyze", "security", "--offline=true", threshold, unit))
		require.Zero(t, r.code, "%s is exposed more than %s: %s", unit, threshold, r.stdout)
	}
	require.Contains(t, bytesOf(t, filepath.Join(i.dir, "zodbrepl-watch@.service")),
		"\nRestartPreventExitStatus=2 3 5\n", "the restart does not fight the guard")
}

func TestTheDropInMakesEveryServiceStrict(t *testing.T) {
	t.Parallel()
	i := install(t)
	for _, dir := range []string{"zodbrepl@.service.d", "zodbrepl-.service.d"} {
		dropIn := filepath.Join(mkdir(t, i.dir, dir), "strict.conf")
		require.NoError(t, os.WriteFile(dropIn, []byte(script(t, "systemd/strict.conf")), 0o644))
	}
	units, err := filepath.Glob(filepath.Join(i.dir, "zodbrepl*.service"))
	require.NoError(t, err)
	require.Equal(t, result{}, finish(t, exec.Command("systemd-analyze", append([]string{"verify"}, units...)...)))
	for _, unit := range units {
		threshold := "--threshold=25"
		if filepath.Base(unit) == "zodbrepl-serve.service" {
			threshold = "--threshold=20" // as without the drop-in
		}
		r := finish(t, exec.Command("systemd-analyze", "security", "--offline=true", threshold, unit))
		require.Zero(t, r.code, "%s is exposed more than %s: %s", unit, threshold, r.stdout)
	}
}

func TestTheUnitsCommandsAndCronsLine(t *testing.T) {
	t.Parallel()
	i := install(t)
	commit(t, i.data, 5)
	for _, unit := range []string{"zodbrepl-backup", "zodbrepl-backup@main", "zodbrepl-verify", "zodbrepl-prune",
		"zodbrepl-drill"} {
		r := finish(t, i.exec(t, unit))
		require.Zero(t, r.code, r.stderr)
		require.Empty(t, r.stderr, "quiet when all goes well")
	}

	proof, err := os.ReadDir(filepath.Join(i.repository, "drills"))
	require.NoError(t, err)
	require.Len(t, proof, 1)

	// cron's line does the same.
	line := regexp.MustCompile(`(?m)^\*  \*.*?zope  (.*)$`).FindStringSubmatch(script(t, "cron/zodbrepl"))
	require.NotNil(t, line)
	cron := func() result {
		cmd := exec.Command("/bin/sh", "-c", line[1])
		cmd.Env = []string{"PATH=" + filepath.Dir(binary) + ":/usr/bin:/bin", "ZODBREPL_CONFIG=" + i.config}
		return finish(t, cmd)
	}
	commit(t, i.data, 2)
	require.Equal(t, result{}, cron())
	good(t, "verify", "-r", i.share)

	w := i.exec(t, "zodbrepl-watch@copy")
	require.NoError(t, w.Start())
	done := make(chan error, 1)
	go func() { done <- w.Wait() }()
	t.Cleanup(func() { _ = w.Process.Kill() })
	until(t, "healthy", func() bool {
		r, err := http.Get("http://" + i.address + "/healthz")
		if err != nil {
			return false
		}
		defer r.Body.Close()
		return r.StatusCode == http.StatusOK
	})
	require.True(t, same(t, i.data, i.standby))

	// A run that meets another one leaves it to the next: no mail, no failed unit.
	lock, err := os.OpenFile(filepath.Join(i.repository, "zodbrepl.lock"), os.O_RDWR|os.O_CREATE, 0o644)
	require.NoError(t, err)
	require.NoError(t, syscall.Flock(int(lock.Fd()), syscall.LOCK_EX))
	commit(t, i.data, 1)
	r := cron()
	require.Zero(t, r.code, r.stderr)
	require.Contains(t, r.stderr, "another", "it says so nevertheless")
	require.Equal(t, 75, finish(t, i.exec(t, "zodbrepl-backup")).code, "which is in SuccessExitStatus")
	require.NoError(t, lock.Close())

	// A backup of what is no master is a failure, told.
	r = finish(t, i.exec(t, "zodbrepl-backup@main", "ZODBREPL_DATA="+i.standby))
	require.Equal(t, 3, r.code)
	require.Contains(t, r.stderr, "is a standby")

	require.NoError(t, w.Process.Signal(syscall.SIGTERM))
	require.NoError(t, <-done)
}
