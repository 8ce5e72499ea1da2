//go:build interop

package hosts

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/restore/restoretest"
	"zodbrepl/scripts/interop/userspace"
)

// notified is what keepalived's scripts need on a host: a configuration whose commands write down that they were run.
// The ZEO server of it is a process that has the lock of Data.fs, as the real one has.
type notified struct {
	t              *testing.T
	dir, data      string
	notify, check  string
	defaults, done string
}

func newNotified(t *testing.T, dir, data, from string, set ...string) *notified {
	t.Helper()
	n := &notified{t: t, dir: dir, data: data, defaults: filepath.Join(dir, "defaults"),
		done: filepath.Join(dir, "done")}
	zeo := filepath.Join(dir, "zeo.sh")
	require.NoError(t, os.WriteFile(zeo, []byte(fmt.Sprintf(`#!/bin/sh
case $1 in
start)
	echo zeo-start >>%[1]s
	[ ! -s %[3]s ] || exit 0
	rm -f %[3]s
	setsid sh -c 'exec 8>>%[2]s.lock; flock -w 5 8; echo " $$" >%[2]s.lock; echo $$ >%[3]s; exec sleep 1000' \
		</dev/null >/dev/null 2>&1 &
	until [ -s %[3]s ]; do sleep 0.05; done
	;;
stop)
	echo zeo-stop >>%[1]s
	[ ! -s %[3]s ] || kill $(cat %[3]s)
	rm -f %[3]s
	;;
esac
`, n.done, data, filepath.Join(dir, "zeo.pid"))), 0o755))
	config := filepath.Join(dir, "zodbrepl.yaml")
	require.NoError(t, os.WriteFile(config, []byte(fmt.Sprintf("storages:\n  other: {data: /none, from: /none}\n"+
		"  main: {data: %s, from: %s, http: ':8001', exec: 'false'}\n", data, from)), 0o644))
	text := fmt.Sprintf("export ZODBREPL_CONFIG=%s\nZODBREPL_BINARY=%s\nZODBREPL_RUN=%s/run\n"+
		"ZODBREPL_ZEO_START='%s start'\nZODBREPL_ZEO_STOP='%s stop'\n",
		config, binary, dir, zeo, zeo)
	for _, what := range []string{"BACKUP_START", "BACKUP_STOP", "LAST_BACKUP", "WATCH_START"} {
		text += fmt.Sprintf("ZODBREPL_%s='echo %s >>%s'\n", what, strings.ToLower(strings.ReplaceAll(what, "_", "-")),
			n.done)
	}
	require.NoError(t, os.WriteFile(n.defaults, []byte(text+strings.Join(set, "\n")+"\n"), 0o644))
	for _, name := range []string{"notify", "check"} {
		path := filepath.Join(dir, name+".sh")
		body := strings.Replace(script(t, "keepalived/"+name+".sh"), "#!/bin/sh\n",
			"#!/bin/sh\nZODBREPL_DEFAULTS="+n.defaults+"\n", 1)
		require.NoError(t, os.WriteFile(path, []byte(body), 0o755))
	}
	n.notify, n.check = filepath.Join(dir, "notify.sh"), filepath.Join(dir, "check.sh")
	t.Cleanup(func() { _ = exec.Command(zeo, "stop").Run() })
	return n
}

// call runs the script as keepalived does. It returns what it says, and what was done.
func (n *notified) call(code int, state string) (said, done string) {
	n.t.Helper()
	_ = os.Remove(n.done)
	r := finish(n.t, exec.Command(n.notify, "main", "INSTANCE", "zodb", state, "100"))
	require.Equal(n.t, code, r.code, "%s: %s%s", state, r.stdout, r.stderr)
	return r.stderr, n.did()
}

// did tells what was run since the last call.
func (n *notified) did() string {
	b, _ := os.ReadFile(n.done)
	return strings.Join(strings.Fields(string(b)), " ")
}

// The promotion has ended watch, and may wait minutes for the repository.
func TestAStandbyKeepsTheAddressWhileItIsPromoted(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	share, master, standby := mkdir(t, dir, "share"), filepath.Join(dir, "a.fs"), filepath.Join(dir, "b.fs")
	commit(t, master, 1)
	good(t, "backup", "-f", master, "-r", share)
	good(t, "watch", "--once", "--from", share, "--data", standby)
	n, run := newNotified(t, dir, standby, share), mkdir(t, dir, "run")
	require.NoError(t, os.WriteFile(filepath.Join(run, "wish"), []byte("MASTER\n"), 0o644))
	require.Zero(t, finish(t, exec.Command("flock", filepath.Join(run, "lock"), n.check, "main")).code)
}

func TestKeepalivedPromotesWithTheCopiesThatItCanRead(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	share, second := mkdir(t, dir, "share"), mkdir(t, dir, "second")
	master, standby := filepath.Join(dir, "a.fs"), filepath.Join(dir, "b.fs")
	commit(t, master, 1)
	good(t, "backup", "-f", master, "-r", share)
	good(t, "watch", "--once", "--from", share, "--data", standby)
	commit(t, master, 1)
	good(t, "backup", "-f", master, "-r", share, "--target", second)
	require.NoError(t, os.RemoveAll(share))

	said, done := newNotified(t, dir, standby, share, "export ZODBREPL_TARGETS="+second).call(0, "MASTER")
	require.Contains(t, said, "no repository has the promotion yet")
	require.Equal(t, "zeo-start backup-start", done)
	restoretest.RequireExpired(t, restoretest.Read(t, master), restoretest.Read(t, standby))
}

// Without these capabilities, root is denied as on NFS with root_squash.
func TestKeepalivedsScriptsReadTheShareAsTheOwner(t *testing.T) {
	t.Parallel()
	const caps = "-dac_override,-dac_read_search"
	dir := t.TempDir()
	share, master := mkdir(t, dir, "share"), filepath.Join(dir, "Data.fs")
	commit(t, master, 1)
	good(t, "backup", "-f", master, "-r", share)
	n := newNotified(t, dir, master, share, "ZODBREPL_BINARY="+filepath.Join(dir, "zodbrepl"))
	const prepare = `cp "$2" "$1/zodbrepl" && cd "$1" && chmod a+x .. && chmod a+rwx . Data.fs* &&
		chown -R nobody share Data.fs* && chmod 700 share`
	require.Zero(t, finish(t, exec.Command("sh", "-c", prepare, "sh", dir, binary)).code)
	for _, line := range [][]string{{n.check, "main"}, {n.notify, "main", "INSTANCE", "zodb", "MASTER", "100"}} {
		args := append([]string{"--bounding-set=" + caps, "--inh-caps=" + caps}, line...)
		r := finish(t, exec.Command("setpriv", args...))
		require.Zero(t, r.code, "%s: %s", line[0], r.stderr)
	}
	require.Equal(t, "zeo-start backup-start", n.did())
}

func TestKeepalivedsScript(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	share, master, standby := mkdir(t, dir, "share"), filepath.Join(mkdir(t, dir, "a"), "Data.fs"),
		filepath.Join(mkdir(t, dir, "b"), "Data.fs")
	commit(t, master, 4)
	good(t, "backup", "-f", master, "-r", share)
	good(t, "watch", "--once", "--from", share, "--data", standby)
	a, b := newNotified(t, filepath.Dir(master), master, share), newNotified(t, filepath.Dir(standby), standby, share)

	require.Equal(t, 2, finish(t, exec.Command(a.notify, "main", "MASTER")).code)
	_, done := a.call(0, "DELETED")
	require.Empty(t, done)

	// a is the master from the beginning, b a standby.
	said, done := a.call(0, "MASTER")
	require.Contains(t, said, "master: ZEO and the backups run")
	require.Equal(t, "zeo-start backup-start", done)
	_, done = b.call(0, "BACKUP")
	require.Equal(t, "backup-stop zeo-stop watch-start", done)
	require.Zero(t, finish(t, exec.Command(a.check, "main")).code, "ZEO has the file open")
	require.NotZero(t, finish(t, exec.Command(b.check, "main")).code, "no watch says that it is current")

	// a is in trouble, b takes over; what had come is applied first.
	commit(t, master, 2)
	good(t, "backup", "-f", master, "-r", share)
	for i, state := range []string{"FAULT", "STOP", "FAULT"} {
		said, done = a.call(0, state)
		require.Equal(t, []string{"backup-stop zeo-stop last-backup", "backup-stop zeo-stop"}[min(i, 1)], done)
		require.Contains(t, said, "zodbrepl rejoin --storage main")
	}
	require.Zero(t, finish(t, exec.Command(a.check, "main")).code, "it may be the master again")
	said, done = b.call(0, "MASTER")
	require.Contains(t, said, "promoted: master of lineage")
	require.Equal(t, "zeo-start backup-start", done)
	requirePromoted(t, master, standby)
	_, done = b.call(0, "MASTER")
	require.Equal(t, "zeo-start backup-start", done, "twice is no matter")
	commit(t, standby, 1)
	good(t, "backup", "-f", standby, "-r", share)

	// a comes back, with an old database. It is not started on that, whatever keepalived says.
	require.Equal(t, 1, finish(t, exec.Command(a.check, "main")).code)
	said, done = a.call(3, "MASTER")
	require.Contains(t, said, "ZEO is not started: another node was promoted since this one")
	require.Empty(t, done)
	_, done = a.call(0, "BACKUP")
	require.Equal(t, "backup-stop zeo-stop", done, "watch would refuse")
	good(t, "rejoin", "--data", master, "--from", share)
	_, done = a.call(0, "BACKUP")
	require.Equal(t, "backup-stop zeo-stop watch-start", done)

	// b goes down and up again, nobody was promoted meanwhile. When that cannot be known, it waits for a person.
	_, _ = b.call(0, "STOP")
	require.NoError(t, os.Rename(share, share+".gone"))
	said, done = b.call(3, "MASTER")
	require.Contains(t, said, "it is unknown whether another node was promoted")
	require.Empty(t, done)
	require.NoError(t, os.Rename(share+".gone", share))
	_, done = b.call(0, "MASTER")
	require.Equal(t, "zeo-start backup-start", done)

	// A command that fails is told.
	broken := newNotified(t, mkdir(t, dir, "broken"), standby, share, "ZODBREPL_ZEO_START=false")
	said, done = broken.call(1, "MASTER")
	require.Contains(t, said, "failed (1): false")
	require.Empty(t, done)
}

// The master makes a last backup when it loses the address, also when keepalived itself ends: then it sends SIGTERM to
// its script. If the other node is promoted first, the transactions stay here, and rejoin saves them.
func TestKeepalivedLosesNoCommitOfAnOrderlyStop(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	share, master, standby := mkdir(t, dir, "share"), filepath.Join(mkdir(t, dir, "a"), "Data.fs"),
		filepath.Join(mkdir(t, dir, "b"), "Data.fs")
	commit(t, master, 4)
	good(t, "backup", "-f", master, "-r", share)
	good(t, "watch", "--once", "--from", share, "--data", standby)
	node := func(data string) *notified {
		return newNotified(t, filepath.Dir(data), data, share, "ZODBREPL_BACKUP_STOP='kill -TERM $PPID'",
			fmt.Sprintf("ZODBREPL_LAST_BACKUP='%s backup -f %s -r %s'", binary, data, share))
	}
	a, b := node(master), node(standby)

	_, _ = a.call(0, "MASTER")
	commit(t, master, 2)
	said, _ := a.call(0, "STOP")
	require.Contains(t, said, "the last backup is made")
	_, _ = b.call(0, "MASTER")
	requirePromoted(t, master, standby)

	// The address goes back by a handover, with keepalived stopped on both.
	good(t, "rejoin", "--data", master, "--from", share)
	successor := exec.Command(binary, "watch", "--from", share, "--data", master, "--accept-handover", "--interval",
		"100ms")
	require.NoError(t, successor.Start())
	_, _ = a.call(0, "STOP")
	commit(t, standby, 2)
	_, _ = b.call(0, "STOP")
	good(t, "handover", "--data", standby, "-r", share)
	require.NoError(t, successor.Wait())
	_, _ = a.call(0, "MASTER")
	require.True(t, same(t, master, standby))

	good(t, "watch", "--once", "--from", share, "--data", standby)
	_, _ = b.call(0, "MASTER")
	commit(t, master, 2)
	said, _ = a.call(0, "STOP")
	require.Contains(t, said, "the last backup failed; its transactions are only on this node")
	require.Contains(t, good(t, "rejoin", "--data", master, "--from", share),
		"removed from Data.fs: 2 transactions")
}

// Of two that were promoted without knowing of each other, the one whose promotion the repository has is started
// again. Before it has one, neither is, nor may it have the address; nor a master when the repository has an entry
// that cannot be read.
func TestKeepalivedStartsOneOfTwoMasters(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	share, master := mkdir(t, dir, "share"), filepath.Join(mkdir(t, dir, "a"), "Data.fs")
	commit(t, master, 4)
	refused := func(data, why string) {
		t.Helper()
		n := newNotified(t, filepath.Dir(data), data, share)
		require.Equal(t, 1, finish(t, exec.Command(n.check, "main")).code)
		said, done := n.call(3, "MASTER")
		require.Contains(t, said, why)
		require.Empty(t, done)
	}
	refused(master, "if there was no backup yet, make the first one")

	good(t, "backup", "-f", master, "-r", share)
	one, two := filepath.Join(mkdir(t, dir, "b"), "Data.fs"), filepath.Join(mkdir(t, dir, "c"), "Data.fs")
	good(t, "watch", "--once", "--from", share, "--data", one)
	good(t, "watch", "--once", "--from", share, "--data", two)

	damaged := filepath.Join(share, "log", "00002-0000000000")
	require.NoError(t, os.WriteFile(damaged, []byte("{"), 0o644))
	refused(master, "log/00002-0000000000 is damaged")
	require.NoError(t, os.Remove(damaged))

	promoteApart(t, share, one, two)
	refused(one, "the promotion of this host is not yet recorded")
	refused(two, "the promotion of this host is not yet recorded")
	good(t, "backup", "-f", one, "-r", share)
	refused(two, "holds another history")
	n := newNotified(t, filepath.Dir(one), one, share)
	_, _ = n.call(0, "FAULT") // since it was refused as the master
	require.Zero(t, finish(t, exec.Command(n.check, "main")).code)
	_, done := n.call(0, "MASTER")
	require.Equal(t, "zeo-start backup-start", done)
}

// A master on which ZEO runs keeps the address while the shared directory is silent. It loses the address when ZEO
// hangs or has ended, and when another node was promoted meanwhile.
func TestKeepalivedTakesTheAddressFromAMaster(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	share, data := mkdir(t, dir, "share"), filepath.Join(mkdir(t, dir, "a"), "Data.fs")
	server := userspace.Serve(t, userspace.Usual, mkdir(t, dir, "disk"), share)
	standby := filepath.Join(mkdir(t, dir, "b"), "Data.fs")
	commit(t, data, 4)
	good(t, "backup", "-f", data, "-r", share)
	good(t, "watch", "--once", "--from", share, "--data", standby)
	zeo, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { zeo.Close() })
	n := newNotified(t, filepath.Dir(data), data, share, "ZODBREPL_ZEO_ADDRESS=${ZEO-127.0.0.1:1}")
	check := func(set ...string) int {
		cmd := exec.Command(n.check, "main")
		cmd.Env = append(os.Environ(), set...)
		return finish(t, cmd).code
	}
	require.Zero(t, check(), "it may become the master")
	_, _ = n.call(0, "MASTER")
	require.Zero(t, check())
	require.Equal(t, 1, check("ZEO="+zeo.Addr().String()), "nobody answers")

	require.NoError(t, server.Signal(syscall.SIGUSR1))
	speak := sync.OnceValue(func() error { return server.Signal(syscall.SIGUSR2) })
	t.Cleanup(func() { _ = speak() })
	for range 2 {
		begun := time.Now()
		require.Zero(t, check())
		require.Less(t, time.Since(begun), 4*time.Second, "the time-out in keepalived.conf")
	}
	require.NoError(t, speak())

	pid := filepath.Join(dir, "a", "zeo.pid")
	require.NoError(t, exec.Command("sh", "-c", "kill -KILL $(cat "+pid+")").Run())
	until(t, "ZEO is missed", func() bool { return check() == 1 })
	_, _ = n.call(0, "FAULT")
	require.Zero(t, check(), "it may become the master again")
	_, _ = n.call(0, "MASTER")
	require.Zero(t, check())
	require.NoError(t, os.WriteFile(filepath.Join(n.dir, "zodbrepl.yaml"), []byte("storages: none"), 0o644))
	require.Zero(t, check(), "a mistake in the configuration stops nothing")

	good(t, "promote", "--data", standby)
	require.Equal(t, 1, check(), "another node was promoted")
}

// keepalived does not wait for its script. When several run at once, the last state counts, not the fastest script.
func TestKeepalivedsLastStateCounts(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	share, data := mkdir(t, dir, "share"), filepath.Join(mkdir(t, dir, "a"), "Data.fs")
	commit(t, data, 4)
	good(t, "backup", "-f", data, "-r", share)
	n := newNotified(t, filepath.Dir(data), data, share)
	run := mkdir(t, dir, "a", "run")
	lock, err := os.OpenFile(filepath.Join(run, "lock"), os.O_RDWR|os.O_CREATE, 0o644)
	require.NoError(t, err)
	require.NoError(t, syscall.Flock(int(lock.Fd()), syscall.LOCK_EX)) // a script that takes long
	var said [3]buffer
	var cmds [3]*exec.Cmd
	for i, state := range []string{"MASTER", "BACKUP", "MASTER"} {
		cmds[i] = exec.Command(n.notify, "main", "INSTANCE", "zodb", state, "100")
		cmds[i].Stderr = &said[i]
		require.NoError(t, cmds[i].Start())
		until(t, "it waits for its turn", func() bool {
			b, err := os.ReadFile(filepath.Join(run, "wish"))
			return err == nil && string(b) == state+"\n"
		})
	}
	require.NoError(t, lock.Close())
	for _, cmd := range cmds {
		require.NoError(t, cmd.Wait())
	}
	require.Contains(t, said[1].String(), "BACKUP is over, the state is MASTER now")
	require.NotContains(t, n.did(), "stop")
	require.Contains(t, n.did(), "zeo-start backup-start")
}

// The real keepalived moves an address between two hosts, and the role with it.
func TestKeepalivedFailsOver(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	commit(t, a.data, 5)
	a.backup()
	w := b.watch("--http", "127.0.0.1:8001")
	b.follows()
	scripts := map[*node]*notified{}
	keepalived := func(n *node) *daemon {
		s := newNotified(t, mkdir(t, n.dir, "keepalived"), n.data, n.repo)
		scripts[n] = s
		conf := script(t, "keepalived/keepalived.conf", "interface eth0", "interface line", "unicast_src_ip 10.0.0.6",
			"unicast_src_ip "+n.addr,
			"        10.0.0.7\n", "        "+n.other.addr+"\n", "10.0.0.5/24", "10.77.0.5/24", "interval 5",
			"interval 1", "timeout 4", "timeout 10",
			"/usr/local/lib/zodbrepl/check.sh", s.check, "/usr/local/lib/zodbrepl/notify.sh", s.notify,
			"    enable_script_security\n", "") // which wants directories that root alone can write to
		path := filepath.Join(s.dir, "keepalived.conf")
		require.NoError(t, os.WriteFile(path, []byte(conf), 0o644))
		return n.start("keepalived", "-n", "-l", "-P", "-f", path, "-p", s.dir+"/pid", "-r", s.dir+"/vrrp.pid")
	}
	has := func(n *node) bool {
		out, err := exec.Command("ip", "-n", n.ns, "addr", "show", "dev", "line").Output()
		return err == nil && strings.Contains(string(out), "10.77.0.5/")
	}
	runs := func(n *node) bool { // its ZEO
		holder, _ := n.status()["locked_by_pid"].(float64)
		return holder != 0 && strings.Contains(scripts[n].did(), "zeo-start")
	}

	keepalived(a)
	until(t, "a has the address, and ZEO", func() bool { return has(a) && runs(a) })
	keepalived(b)
	until(t, "b stands by", func() bool { return strings.Contains(scripts[b].did(), "watch-start") })
	commit(t, a.data, 2)
	a.backup()
	b.follows()

	a.deaf(true)
	until(t, "b has the address, and ZEO on what had come", func() bool { return has(b) && runs(b) })
	require.Zero(t, w.end(t), "watch gave way")
	require.Equal(t, "promoted", b.status()["role"])
	requirePromoted(t, a.data, b.data)

	// a hears of b again, and gives the address up. Its database is left as it is.
	commit(t, b.data, 1)
	a.deaf(false)
	until(t, "a has stopped ZEO", func() bool { return strings.Contains(scripts[a].did(), "zeo-stop") && !has(a) })
	require.True(t, has(b), "b keeps the address")
	b.backup()
	a.good("rejoin", "--data", a.data, "--from", a.repo)
	a.watch("--http", "127.0.0.1:8001")
	a.follows()
	until(t, "a may have the address again", func() bool { return a.command(scripts[a].check, "main").Run() == nil })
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
		{n.notify, "INSTANCE", "zodb", "MASTER", "100"}, // without DATABASE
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
