//go:build interop

package hosts

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
	"zodbrepl/scripts/interop/machine"
)

// firstScript returns a file below scripts/ as the first release has shipped it.
func firstScript(t *testing.T, name string) string {
	t.Helper()
	r := finish(t, exec.Command("git", "-C", root, "show", "aa0274d:scripts/"+name))
	require.Zero(t, r.code, r.stderr)
	return r.stdout
}

// newFirstNotified is newNotified for a site of the first release: it has variables, and no configuration.
func newFirstNotified(t *testing.T, data, from, healthz string, source func(*testing.T, string) string) *notified {
	n := newNotified(t, filepath.Dir(data), data, from, "ZODBREPL_DATA="+data, "ZODBREPL_FROM="+from,
		"ZODBREPL_HEALTHZ=http://"+healthz+"/healthz")
	require.NoError(t, os.Remove(filepath.Join(n.dir, "zodbrepl.yaml")))
	text := regexp.MustCompile(`(?m)^(export ZODBREPL_CONFIG|ZODBREPL_LAST_BACKUP)=.*\n`).
		ReplaceAllString(bytesOf(t, n.defaults), "")
	require.NoError(t, os.WriteFile(n.defaults, []byte(text), 0o644))
	for _, path := range []string{n.notify, n.check} {
		body := strings.Replace(source(t, "keepalived/"+filepath.Base(path)), "#!/bin/sh\n",
			"#!/bin/sh\nZODBREPL_DEFAULTS="+n.defaults+"\n", 1)
		require.NoError(t, os.WriteFile(path, []byte(body), 0o755))
	}
	return n
}

func TestKeepalivedAsTheFirstReleaseConfiguredIt(t *testing.T) {
	t.Parallel()
	for name, source := range map[string]func(*testing.T, string) string{
		"today's scripts":                  func(t *testing.T, name string) string { return script(t, name) },
		"the scripts of the first release": firstScript,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, address := t.TempDir(), testkit.FreeAddress(t)
			share, master, standby := mkdir(t, dir, "share"), filepath.Join(mkdir(t, dir, "a"), "Data.fs"),
				filepath.Join(mkdir(t, dir, "b"), "Data.fs")
			commit(t, master, 4)
			good(t, "backup", "-f", master, "-r", share)
			good(t, "watch", "--once", "--from", share, "--data", standby)
			a := newFirstNotified(t, master, share, address, source)
			b := newFirstNotified(t, standby, share, address, source)
			call := func(n *notified, state string, code int, done string) string {
				t.Helper()
				_ = os.Remove(n.done)
				r := finish(t, exec.Command(n.notify, "INSTANCE", "zodb", state, "100"))
				require.Equal(t, code, r.code, r.stderr)
				require.Equal(t, done, n.did(), r.stderr)
				return r.stderr
			}
			check := func(n *notified) int { return finish(t, exec.Command(n.check)).code }

			call(a, "MASTER", 0, "zeo-start backup-start")
			call(b, "BACKUP", 0, "backup-stop zeo-stop watch-start")
			require.Zero(t, check(a), "ZEO has the file open")
			require.NotZero(t, check(b), "no watch says that it is current")
			watch := exec.Command(binary, "watch", "--from", share, "--data", standby, "--http", address)
			require.NoError(t, watch.Start())
			t.Cleanup(func() { _, _ = watch.Process.Kill(), watch.Wait() })
			until(t, "the standby may have the address", func() bool { return check(b) == 0 })

			commit(t, master, 2)
			good(t, "backup", "-f", master, "-r", share)
			require.Contains(t, call(a, "FAULT", 0, "backup-stop zeo-stop"),
				fmt.Sprintf("zodbrepl rejoin --data %s --from %s", master, share))
			require.Zero(t, check(a), "it may be the master again")
			call(b, "MASTER", 0, "zeo-start backup-start")
			require.Contains(t, good(t, "status", "--json", "--data", standby), `"role": "promoted"`)
			require.True(t, same(t, master, standby))

			require.Equal(t, 1, check(a), "another node was promoted")
			call(a, "MASTER", 3, "")
		})
	}
}

func TestKeepalivedsScriptsRefuseUnknownArguments(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	data, share := filepath.Join(dir, "Data.fs"), mkdir(t, dir, "share")
	commit(t, data, 1)
	good(t, "backup", "-f", data, "-r", share)
	n := newNotified(t, dir, data, share)
	require.Zero(t, finish(t, exec.Command(n.check, "main")).code)
	require.NotZero(t, finish(t, exec.Command(n.check, "unknown")).code)
	for _, args := range [][]string{
		{n.notify},
		{n.notify, "main", "INSTANCE", "zodb", "master", "100"},
		{n.notify, "main", "zodb", "MASTER", "100"},
		{n.notify, "main", "main", "INSTANCE", "zodb", "MASTER", "100"},
		{n.notify, "main", "INSTANCE", "zodb", "MASTER", "100", "more"},
		{n.notify, "INSTANCE", "zodb", "MASTER", "100"}, // without ZODBREPL_DATA
		{n.check},
		{n.check, ""},
		{n.check, "main", "other"},
	} {
		r := finish(t, exec.Command(args[0], args[1:]...))
		require.Equal(t, 2, r.code, "%q: %s", args, r.stderr)
		require.Contains(t, r.stderr, "usage: ", args)
		require.Empty(t, n.did(), args)
	}
}

func TestTheAgentMakesTheLastBackupOfTheFirstRelease(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	share, own := mkdir(t, dir, "share"), mkdir(t, dir, "own")
	m := newMember(t, dir, "a", share, "OCF_RESKEY_repository="+own,
		"OCF_RESKEY_backup_options=--accept-new --ship "+share)
	commit(t, m.data, 5)
	good(t, "backup", "-f", m.data, "-r", own, "--ship", share)
	m.call(ocfSuccess, "start")
	m.call(ocfSuccess, "promote")
	commit(t, m.data, 2)
	m.call(ocfSuccess, "demote")
	good(t, "diff", m.data, share)

	m.call(ocfSuccess, "promote")
	commit(t, m.data, 2)
	ran := filepath.Join(dir, "ran")
	m.call(ocfSuccess, "demote", "OCF_RESKEY_backup=touch "+ran)
	require.FileExists(t, ran)
	require.Equal(t, 1, run(t, "diff", m.data, share).code, "backup takes precedence")
}

// Both hosts have the environment file and the backup unit of the first release, with its sandbox. One has its watch
// unit too, and the other today's of that name.
func TestTheUnitsAndTheCronFileOfTheFirstRelease(t *testing.T) {
	t.Parallel()
	lan, shared := machine.NewLAN(t), t.TempDir()
	require.NoError(t, os.Chmod(shared, 0o777))
	boot := func(name, watchUnit string) *machine.Machine {
		m := lan.Add(name)
		m.Bind(shared, "/mnt/zodb")
		m.Bind(filepath.Dir(binary), "/mnt/built")
		m.Write("/etc/default/zodbrepl", firstScript(t, "systemd/zodbrepl.default"), 0o644)
		const units = "/etc/systemd/system/"
		m.Write(units+"zodbrepl-backup.service", firstScript(t, "systemd/zodbrepl-backup.service"), 0o644)
		m.Write(units+"zodbrepl-watch.service", watchUnit, 0o644)
		m.Boot()
		sh(t, m, "root", "install -m 755 /mnt/built/zodbrepl /usr/local/bin/; "+
			"id zope 2>/dev/null || useradd --system zope; install -d -o zope -g zope /srv/zeo /var/backups/zodb")
		return m
	}
	a := boot("bms1", script(t, "systemd/zodbrepl-watch.service"))
	b := boot("bms2", firstScript(t, "systemd/zodbrepl-watch.service"))
	data := filepath.Join(shared, "committed")
	commitOn := func(m *machine.Machine) {
		commit(t, data, 2)
		require.NoError(t, os.Chmod(data, 0o644))
		sh(t, m, "zope", "cat /mnt/zodb/committed >/srv/zeo/Data.fs")
	}
	start := func(m *machine.Machine, unit string) {
		t.Helper()
		sh(t, m, "root", "systemctl start "+unit+" || { journalctl -q -o cat -u "+unit+"; false; }")
	}
	follows := func(m *machine.Machine) {
		t.Helper()
		until(t, m.Name+" follows", func() bool {
			return m.Command("cmp", "/srv/zeo/Data.fs", "/mnt/zodb/committed").Run() == nil
		})
	}

	commitOn(a)
	start(a, "zodbrepl-backup")
	start(b, "zodbrepl-watch")
	follows(b)

	// The old units name /usr/local/bin/zodbrepl, which the package does not replace.
	b.Write("/root/postinstall.sh", script(t, "dist/postinstall.sh"), 0o755)
	b.Write("/usr/lib/systemd/system/zodbrepl-serve.service", script(t, "systemd/zodbrepl-serve.service"), 0o644)
	const upgrade = "install /mnt/built/zodbrepl /usr/bin/; /root/postinstall.sh configure 1 2>&1"
	_, advice, _ := strings.Cut(sh(t, b, "root", upgrade), "; run: ")
	require.NotEmpty(t, advice)
	require.Empty(t, sh(t, b, "root", advice+" && "+upgrade))
	require.Equal(t, "/usr/bin/zodbrepl",
		sh(t, b, "root", "readlink /proc/$(systemctl show -P MainPID zodbrepl-watch)/exe"))

	commitOn(a)
	jobs := regexp.MustCompile(`(?m)^[*\d].*? zope  (.*)$`).FindAllStringSubmatch(firstScript(t, "cron/zodbrepl"), -1)
	require.Len(t, jobs, 2)
	for _, job := range jobs {
		require.Empty(t, sh(t, a, "zope", "exec 2>&1; "+job[1]), "cron would send a mail")
	}
	follows(b)

	sh(t, b, "zope", "zodbrepl promote --data /srv/zeo/Data.fs")
	commitOn(b)
	start(b, "zodbrepl-backup")
	sh(t, a, "zope", "zodbrepl rejoin --data /srv/zeo/Data.fs --from /mnt/zodb")
	start(a, "zodbrepl-watch")
	follows(a)
	for _, m := range []*machine.Machine{a, b} {
		require.Empty(t, sh(t, m, "root", "journalctl -q -o cat -u 'zodbrepl-*' -p warning"), m.Name)
	}
}
