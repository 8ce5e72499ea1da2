//go:build interop

package hosts

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/scripts/interop/userspace"
)

// The codes of the OCF API.
const (
	ocfSuccess       = 0
	ocfGeneric       = 1
	ocfUnimplemented = 3
	ocfInstalled     = 5
	ocfConfigured    = 6
	ocfNotRunning    = 7
	ocfPromoted      = 8
	ocfFailedMaster  = 9
	ocfDegraded      = 190
	ocfDegradedOne   = 191 // promoted
)

// none is the score of a node that is not to be promoted.
const none = "-D"

// member is the resource agent on one node of a cluster, called as Pacemaker does. Nodes differ in their directories;
// a reboot is that everything is killed and /run is empty.
type member struct {
	t     *testing.T
	name  string
	dir   string
	data  string
	agent string
	env   []string
}

func newMember(t *testing.T, dir, name, from string, set ...string) *member {
	t.Helper()
	m := &member{t: t, name: name, dir: mkdir(t, dir, name),
		data:  filepath.Join(mkdir(t, dir, name, "zeo"), "Data.fs"),
		agent: agentCopy(t)}
	m.env = append(os.Environ(), "OCF_ROOT=/usr/lib/ocf", "OCF_RESOURCE_INSTANCE=zodb",
		"HA_RSCTMP="+mkdir(t, dir, name, "run"),
		"HA_SBIN_DIR="+mkdir(t, dir, name, "sbin"), "PATH="+filepath.Join(m.dir, "sbin")+":"+os.Getenv("PATH"),
		"OCF_RESKEY_binary="+binary, "OCF_RESKEY_data="+m.data, "OCF_RESKEY_from="+from,
		"OCF_RESKEY_watch_options=--interval 100ms",
		"OCF_RESKEY_logfile="+filepath.Join(m.dir, "log"), "OCF_RESKEY_CRM_meta_timeout=60000",
		"OCF_RESKEY_CRM_meta_on_node="+name)
	m.env = append(m.env, set...)
	attributes := fmt.Sprintf("cluster=%s score=%s host=%s\n", mkdir(t, dir, "cluster"), filepath.Join(m.dir, "score"),
		name)
	for name, text := range commands {
		text = "#!/bin/sh\n" + attributes + text
		require.NoError(t, os.WriteFile(filepath.Join(m.dir, "sbin", name), []byte(text), 0o755))
	}
	t.Cleanup(func() {
		m.reboot()
		if log, err := os.ReadFile(filepath.Join(m.dir, "log")); err == nil && t.Failed() {
			t.Logf("%s: %s", name, log)
		}
	})
	return m
}

func (m *member) config() string { return filepath.Join(m.dir, "zodbrepl.yaml") }

// configured writes a configuration, and returns what makes the agent use it in place of its parameters.
func (m *member) configured(from string) (set []string) {
	m.t.Helper()
	text := fmt.Sprintf("storages: {main: {data: %s, from: %s, interval: 100ms, exec: 'false'}}\n", m.data, from)
	require.NoError(m.t, os.WriteFile(m.config(), []byte(text), 0o644))
	return []string{"ZODBREPL_CONFIG=" + m.config(), "OCF_RESKEY_storage=main", "OCF_RESKEY_data=", "OCF_RESKEY_from=",
		"OCF_RESKEY_watch_options="}
}

// commands are Pacemaker's, for the scores and attributes of a cluster.
var commands = map[string]string{
	"crm_master": `echo "$*" >"$score"`,
	"crm_attribute": `case "$*" in
*--update*) for value; do :; done; echo "$value" >"$cluster/epoch" ;;
*--query*) [ ! -e "$cluster/silent" ] && { cat "$cluster/epoch" 2>/dev/null || echo 00000-; } ;;
*) echo "$*" >"$score" ;;
esac`,
	"attrd_updater": `case "$*" in
*-Q*) cat "$cluster"/node-${OCF_RESKEY_CRM_meta_on_node-*} ;;
*) for value; do :; done; echo "name=\"x\" host=\"$host\" value=\"$value\"" >"$cluster/node-$host" ;;
esac`,
}

// agentCopy is where the user nobody can read it.
func agentCopy(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "ocf")
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	require.NoError(t, os.Chmod(dir, 0o755))
	path := filepath.Join(dir, "zodbrepl")
	require.NoError(t, os.WriteFile(path, []byte(script(t, "ocf/zodbrepl")), 0o755))
	return path
}

func (m *member) run(action string, set ...string) result {
	m.t.Helper()
	cmd := exec.Command(m.agent, action)
	cmd.Env = append(m.env, set...)
	return finish(m.t, cmd)
}

// call makes a call, which must end with the code.
func (m *member) call(code int, action string, set ...string) string {
	m.t.Helper()
	r := m.run(action, set...)
	require.Equal(m.t, code, r.code, "%s: %s%s", action, r.stdout, r.stderr)
	return r.stdout + r.stderr
}

func (m *member) pid() int {
	b, err := os.ReadFile(filepath.Join(m.dir, "run", "zodbrepl-zodb.pid"))
	if err != nil {
		return 0
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(b)))
	require.NoError(m.t, err)
	return pid
}

// kill ends the watch or the waiter without a word.
func (m *member) kill() {
	pid := m.pid()
	if pid == 0 {
		return
	}
	_ = syscall.Kill(-pid, syscall.SIGKILL) // its session is a group
	until(m.t, "it is gone", func() bool {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		return err != nil || strings.Contains(string(b), "State:\tZ")
	})
}

func (m *member) reboot() {
	m.kill()
	require.NoError(m.t, os.RemoveAll(filepath.Join(m.dir, "run")))
	require.NoError(m.t, os.RemoveAll(filepath.Join(filepath.Dir(m.dir), "cluster", "node-"+m.name)))
	mkdir(m.t, m.dir, "run")
}

func (m *member) score() string {
	b, err := os.ReadFile(filepath.Join(m.dir, "score"))
	require.NoError(m.t, err)
	f := strings.Fields(string(b))
	return f[len(f)-1]
}

// untilScore calls monitor until the score is so, as Pacemaker does.
func (m *member) untilScore(want string) {
	m.t.Helper()
	code := ocfSuccess
	if want == none {
		code = ocfDegraded
	}
	until(m.t, "the score "+want, func() bool { return m.run("monitor").code == code && m.score() == want })
}

func TestTheResourceAgentKeepsItsContract(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	share, master := mkdir(t, dir, "share"), filepath.Join(dir, "master.fs")
	commit(t, master, 4)
	good(t, "backup", "-f", master, "-r", share)
	m := newMember(t, dir, "node", share)

	lint := exec.Command("xmllint", "--noout", "--nonet", "--dtdvalid", "/usr/share/resource-agents/ra-api-1.dtd", "-")
	lint.Stdin = strings.NewReader(m.call(ocfSuccess, "meta-data"))
	r := finish(t, lint)
	require.Zero(t, r.code, r.stderr)

	m.call(ocfUnimplemented, "migrate_to")
	m.call(ocfNotRunning, "monitor")
	m.call(ocfConfigured, "start", "OCF_RESKEY_data=")
	m.call(ocfConfigured, "validate-all", "OCF_RESKEY_data=relative/Data.fs")
	m.call(ocfConfigured, "validate-all", "OCF_RESKEY_from=")
	m.call(ocfInstalled, "start", "OCF_RESKEY_binary=/none/zodbrepl")
	m.call(ocfInstalled, "start", "OCF_RESKEY_user=nobody-of-that-name")
	m.call(ocfInstalled, "validate-all", "OCF_RESKEY_data=/none/Data.fs")
	m.call(ocfSuccess, "validate-all")
	set := m.configured(share)
	m.call(ocfSuccess, "validate-all", set...)
	m.call(ocfInstalled, "start", append(set, "OCF_RESKEY_storage=other")...)
	m.call(ocfNotRunning, "demote")
	m.call(ocfGeneric, "promote") // it was not started
	m.call(ocfSuccess, "stop")
	require.NoFileExists(t, m.data)

	// What Pacemaker's own tester wants to see.
	cmd := exec.Command("ocf-tester", "-n", "zodb", "-o", "data="+m.data, "-o", "from="+share, "-o", "binary="+binary,
		"-o", "logfile="+filepath.Join(m.dir, "log"), m.agent)
	cmd.Env = m.env
	r = finish(t, cmd)
	require.Zero(t, r.code, "%s%s", r.stdout, r.stderr)
	require.Contains(t, r.stdout, "passed all tests")
	require.Contains(t, good(t, "status", "--data", m.data), "promoted",
		"it was promoted on the way, and demoted again")
}

func TestPacemakerDrivesAPair(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	share := mkdir(t, dir, "share")
	a, b := newMember(t, dir, "a", share), newMember(t, dir, "b", share)
	b.env = append(b.env, b.configured(share)...)
	for _, m := range []*member{a, b} {
		m.env = append(m.env, fmt.Sprintf("OCF_RESKEY_backup=%s backup -f %s -r %s", binary, m.data, share))
	}
	zeo := func(m *member) (stop func()) {
		l := lockData(t, m.data)
		return func() { require.NoError(t, l.Release()) }
	}

	// The cluster starts for the first time: a has the database.
	commit(t, a.data, 5)
	good(t, "backup", "-f", a.data, "-r", share)
	a.call(ocfNotRunning, "monitor")
	a.call(ocfSuccess, "start")
	b.call(ocfSuccess, "start")
	b.call(ocfSuccess, "start")
	a.untilScore("1000")
	b.untilScore("100")
	a.call(ocfSuccess, "promote")
	a.call(ocfPromoted, "monitor")
	a.call(ocfSuccess, "notify")
	b.call(ocfSuccess, "notify")
	require.NoFileExists(t, a.data+".zodbrepl", "a master needs no state of its own")
	stop := zeo(a)
	a.call(ocfPromoted, "monitor")
	require.Contains(t, a.call(ocfGeneric, "demote"), "still writes", "ZEO is stopped first")
	commit(t, a.data, 2)
	good(t, "backup", "-f", a.data, "-r", share)
	until(t, "b follows", func() bool { return same(t, a.data, b.data) })

	// The watch of b is killed: Pacemaker finds out, and recovers it.
	b.kill()
	require.Contains(t, b.call(ocfGeneric, "monitor"), "has exited: it was killed")
	b.call(ocfSuccess, "stop")
	b.call(ocfNotRunning, "monitor")
	b.call(ocfSuccess, "start")

	// a is lost with what it had not backed up. b is promoted, whatever somebody has made of its configuration.
	require.NoError(t, os.WriteFile(b.config(), []byte("storages: none"), 0o644))
	commit(t, a.data, 3)
	alone := bytesOf(t, a.data)
	stop()
	a.reboot()
	b.call(ocfSuccess, "promote")
	b.call(ocfPromoted, "monitor")
	b.call(ocfSuccess, "promote")
	_ = b.configured(share)
	stop = zeo(b)
	commit(t, b.data, 2)
	good(t, "backup", "-f", b.data, "-r", share)

	// a comes back: it is started as everywhere, and becomes the standby. What it had alone is kept.
	a.call(ocfNotRunning, "monitor")
	a.call(ocfSuccess, "start")
	until(t, "a follows b", func() bool { a.run("monitor"); return same(t, b.data, a.data) })
	a.untilScore("100")
	saved, err := filepath.Glob(a.data + ".diverged-*")
	require.NoError(t, err)
	require.Len(t, saved, 2, "what only it had, and a listing")
	require.Contains(t, bytesOf(t, saved[0]), alone[len(alone)-100:])

	// A planned move back loses nothing: ZEO is stopped, b is demoted with a last backup, a is promoted.
	commit(t, b.data, 2)
	stop()
	b.call(ocfSuccess, "demote")
	b.call(ocfSuccess, "monitor")
	b.call(ocfSuccess, "demote")
	b.untilScore("1000") // it could be promoted again as well
	a.call(ocfSuccess, "promote")
	requirePromoted(t, b.data, a.data) // nothing is lost
	commit(t, a.data, 1)
	good(t, "backup", "-f", a.data, "-r", share)
	until(t, "b follows a", func() bool { b.run("monitor"); return same(t, a.data, b.data) })

	// Somebody else writes to the standby's file: it does not start again on that node before a person has looked.
	// With rejoin it does, and keeps what was written.
	b.call(ocfSuccess, "stop")
	commit(t, b.data, 1)
	b.call(ocfSuccess, "start", "OCF_RESKEY_rejoin=false")
	b.untilScore(none)
	b.call(ocfSuccess, "stop")
	b.call(ocfSuccess, "start")
	until(t, "b follows a again", func() bool { return same(t, a.data, b.data) })

	// The cluster is shut down while a is the master, and started again: a is the better one.
	a.call(ocfSuccess, "demote")
	a.call(ocfSuccess, "stop")
	a.call(ocfNotRunning, "monitor")
	a.call(ocfSuccess, "stop")
	a.reboot()
	a.call(ocfSuccess, "start")
	a.untilScore("1000")
	a.call(ocfSuccess, "promote")
	a.call(ocfPromoted, "monitor")
}

// A former master that cannot know whether another node was promoted since is not promoted by itself; nor does it
// rejoin when the operator wants to do that.
func TestPacemakerDoesNotPromoteWhatMayBeOld(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	share := mkdir(t, dir, "share")
	a := newMember(t, dir, "a", share, "OCF_RESKEY_rejoin=false")
	b := newMember(t, dir, "b", share)
	commit(t, a.data, 5)
	good(t, "backup", "-f", a.data, "-r", share)
	b.call(ocfSuccess, "start")

	require.NoError(t, os.Rename(share, share+".gone"))
	a.call(ocfSuccess, "start")
	a.untilScore(none)
	require.Contains(t, a.call(ocfGeneric, "promote"), "it is unknown whether another node was promoted")
	a.call(ocfDegraded, "monitor")
	require.NoError(t, os.Rename(share+".gone", share))
	a.untilScore("1000")

	b.call(ocfSuccess, "promote")
	commit(t, b.data, 1)
	good(t, "backup", "-f", b.data, "-r", share)
	before := bytesOf(t, a.data)
	a.untilScore(none)
	require.Contains(t, a.call(ocfGeneric, "promote"), "another node was promoted")
	require.Equal(t, before, bytesOf(t, a.data), "it waits for a person")
	good(t, "rejoin", "--data", a.data, "--from", share)
	until(t, "a follows b", func() bool { return same(t, b.data, a.data) })
	a.untilScore("100")
	a.call(ocfSuccess, "stop")
}

// After a failover, a node often may not be promoted for some seconds. Pacemaker must not record that as degraded, or
// the next failover may wait for 90 seconds.
func TestARecurringMonitorReportsOnlyALastingProblemAsDegraded(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	share := mkdir(t, dir, "share")
	a := newMember(t, dir, "a", share)
	commit(t, a.data, 5)
	good(t, "backup", "-f", a.data, "-r", share)
	const recurring = "OCF_RESKEY_CRM_meta_interval=11000"
	aMinutePasses := func() {
		long := time.Now().Add(-61 * time.Second)
		require.NoError(t, os.Chtimes(filepath.Join(a.dir, "run", "zodbrepl-zodb.unfit"), long, long))
	}
	beginsAnew := func() {
		t.Helper()
		a.call(ocfSuccess, "monitor", recurring)
		require.Equal(t, none, a.score())
		aMinutePasses()
		require.Contains(t, a.call(ocfDegraded, "monitor", recurring), "it is unknown whether another node")
	}
	require.NoError(t, os.Rename(share, share+".gone"))
	a.call(ocfSuccess, "start")
	a.call(ocfDegraded, "monitor") // an operator's question is answered at once
	beginsAnew()

	a.call(ocfSuccess, "stop")
	a.call(ocfSuccess, "start")
	beginsAnew()

	require.NoError(t, os.Rename(share+".gone", share))
	a.untilScore("1000")
	require.NoError(t, os.Rename(share, share+".gone"))
	beginsAnew()
}

// Of two nodes that were promoted without knowing of each other, the one whose promotion the repository has is
// promoted again. The other waits for a person, as it is. A rejoin that died there is finished, not followed as it is.
func TestPacemakerPromotesOneOfTwoMasters(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	share, former := mkdir(t, dir, "share"), filepath.Join(dir, "former.fs")
	commit(t, former, 5)
	good(t, "backup", "-f", former, "-r", share)
	a, b := newMember(t, dir, "a", share), newMember(t, dir, "b", share)
	for _, m := range []*member{a, b} {
		good(t, "watch", "--once", "--from", share, "--data", m.data)
	}
	promoteApart(t, share, a.data, b.data)
	before := []string{bytesOf(t, a.data), bytesOf(t, b.data)}
	for _, m := range []*member{a, b} {
		m.call(ocfSuccess, "start")
		m.untilScore(none)
		require.Contains(t, m.call(ocfGeneric, "promote"), "it is unknown whether another node was promoted")
	}
	good(t, "backup", "-f", a.data, "-r", share)
	a.untilScore("1000")
	b.untilScore(none)
	require.Contains(t, b.call(ocfGeneric, "promote"), "split-brain")
	require.Equal(t, before, []string{bytesOf(t, a.data), bytesOf(t, b.data)})

	b.call(ocfSuccess, "stop")
	good(t, "rejoin", "--yield-promotion", "--data", b.data, "--from", share)
	state := bytesOf(t, b.data+".zodbrepl")
	pending := strings.Replace(state, `"saved_path"`, `"unfinished": true, "saved_path"`, 1)
	require.NotEqual(t, state, pending)
	require.NoError(t, os.WriteFile(b.data+".zodbrepl", []byte(pending), 0o644))
	a.call(ocfSuccess, "promote")
	commit(t, a.data, 1)
	good(t, "backup", "-f", a.data, "-r", share)
	b.call(ocfSuccess, "start")
	until(t, "b follows a", func() bool { b.run("monitor"); return same(t, a.data, b.data) })
}

// Each node has a repository of its own, to which the master ships. So no node sees in its own repository what another
// one has: the cluster knows it.
func TestPacemakerPromotesTheNodeWithMostData(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	members := map[string]*member{}
	backup := func(from string, to ...string) {
		t.Helper()
		args := []string{"backup", "-f", members[from].data, "-r", filepath.Join(dir, "repository-"+from)}
		for _, name := range to {
			args = append(args, "--target", filepath.Join(dir, "repository-"+name))
		}
		good(t, args...)
	}
	for _, name := range []string{"a", "b", "c"} {
		members[name] = newMember(t, dir, name, mkdir(t, dir, "repository-"+name), "OCF_RESKEY_max_backup_age=0")
	}
	a, b, c := members["a"], members["b"], members["c"]
	commit(t, a.data, 5)
	backup("a", "b", "c")
	for _, m := range members {
		m.call(ocfSuccess, "start")
	}
	b.untilScore("100")
	c.untilScore("100")
	a.untilScore("1000")
	a.call(ocfSuccess, "promote")
	a.call(ocfPromoted, "monitor")

	// One standby does not receive the next increment.
	commit(t, a.data, 3)
	a.call(ocfPromoted, "monitor")
	time.Sleep(1100 * time.Millisecond) // max_backup_age counts seconds
	require.Contains(t, a.call(ocfDegradedOne, "monitor"), "check the backups")
	backup("a", "c")
	c.untilScore("100")
	a.call(ocfPromoted, "monitor")
	b.untilScore("10")
	a.reboot()
	require.Contains(t, b.call(ocfGeneric, "promote"), "promote c")
	b.call(ocfSuccess, "monitor") // it follows as before
	c.call(ocfSuccess, "promote")

	// The former master returns. It has transactions that nobody else has, and nobody can ship to it.
	commit(t, c.data, 1)
	backup("c", "b")
	b.untilScore("100")
	withoutTheCluster := func(do func()) { // which does not answer while a node leaves it
		silent := filepath.Join(dir, "cluster", "silent")
		require.NoError(t, os.WriteFile(silent, nil, 0o644))
		do()
		require.NoError(t, os.Remove(silent))
	}
	withoutTheCluster(func() { b.call(ocfSuccess, "monitor") })
	require.Equal(t, "100", b.score())
	c.reboot()
	a.call(ocfSuccess, "start")
	a.untilScore(none)
	require.Contains(t, a.call(ocfGeneric, "promote"), "another node was promoted (epoch 00002, c)")
	b.call(ocfSuccess, "promote")
	requirePromoted(t, c.data, b.data)

	// The node that was replaced runs again as the master, since the cluster was split.
	require.NoError(t, os.WriteFile(filepath.Join(c.dir, "run", "zodbrepl-zodb.role"), []byte("Promoted\n"), 0o644))
	withoutTheCluster(func() { c.call(ocfPromoted, "monitor") })
	require.Equal(t, "00003-b\n", bytesOf(t, filepath.Join(dir, "cluster", "epoch")), "it knows of b's promotion")
	require.Contains(t, c.call(ocfFailedMaster, "monitor"), "another node was promoted (epoch 00003, b)")
	require.Equal(t, none, c.score())
	c.call(ocfSuccess, "demote")
	backup("b", "a", "c")
	for _, m := range []*member{a, c} {
		until(t, "it follows b", func() bool { m.run("monitor"); return same(t, b.data, m.data) })
		m.untilScore("100")
	}
}

// The defaults of the units: each master backs up into a repository of its own, and ships to the shared directory. The
// role moves again and again.
func TestPacemakerMovesTheRoleWithTheDefaultUnits(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	share := mkdir(t, dir, "share")
	backup := map[*member]string{}
	a, b := newMember(t, dir, "a", share), newMember(t, dir, "b", share)
	for _, m := range []*member{a, b} {
		backup[m] = fmt.Sprintf("%s backup -f %s -r %s --target %s", binary, m.data, mkdir(t, m.dir, "own"), share)
		m.env = append(m.env, "OCF_RESKEY_backup="+backup[m])
	}
	commit(t, a.data, 5)
	good := func(m *member) {
		t.Helper()
		r := finish(t, exec.Command("/bin/sh", "-c", backup[m]))
		require.Zero(t, r.code, r.stderr)
	}
	good(a)
	a.call(ocfSuccess, "start")
	b.call(ocfSuccess, "start")
	master, other := a, b
	for range 5 {
		until(t, "both have the same", func() bool { return same(t, master.data, other.data) })
		master.call(ocfSuccess, "promote")
		for range 2 {
			commit(t, master.data, 2)
			good(master)
		}
		commit(t, master.data, 1)
		master.call(ocfSuccess, "demote")
		master, other = other, master
	}
}

// The server behind the shared directory falls silent, and the master is lost.
func TestPacemakerPromotesWithoutASilentRepository(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	share := mkdir(t, dir, "share")
	server := userspace.Serve(t, userspace.Usual, mkdir(t, dir, "disk"), share)
	a, b, c := newMember(t, dir, "a", share), newMember(t, dir, "b", share), newMember(t, dir, "c", share)
	commit(t, a.data, 5)
	good(t, "backup", "-f", a.data, "-r", share)
	for _, m := range []*member{a, b, c} {
		m.call(ocfSuccess, "start")
	}
	a.call(ocfSuccess, "promote")
	for _, m := range []*member{b, c} {
		until(t, "it follows a", func() bool { return same(t, a.data, m.data) })
	}
	a.reboot()
	require.NoError(t, server.Signal(syscall.SIGUSR1))
	speak := sync.OnceValue(func() error { return server.Signal(syscall.SIGUSR2) })
	t.Cleanup(func() { _ = speak() })
	quickly := func(m *member, code int, action string, set ...string) {
		t.Helper()
		begun := time.Now()
		m.call(code, action, set...)
		t.Logf("%s: %s", action, time.Since(begun))
		require.Less(t, time.Since(begun), 30*time.Second, action)
	}
	quickly(b, ocfSuccess, "notify")
	quickly(b, ocfSuccess, "promote", "OCF_RESKEY_outage_limit=10s")
	require.Contains(t, good(t, "status", "--offline", "--data", b.data), "promoted")
	quickly(b, ocfPromoted, "monitor")
	quickly(c, ocfDegraded, "monitor") // it cannot know the new master's transactions
	quickly(c, ocfSuccess, "stop")
	quickly(c, ocfSuccess, "start")
	quickly(c, ocfSuccess, "stop")
	require.NoError(t, speak())
	good(t, "backup", "-f", b.data, "-r", share)
	c.call(ocfSuccess, "start")
	c.untilScore("100")
}

func bytesOf(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(b)
}
