package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/node"
)

// servedHost is a host with a configuration, a webhook and a dead man's switch of its own.
type servedHost struct {
	t          *testing.T
	dir, data  string
	env        []string
	hook, ping *receiver
	events     []notification
	*process
}

func newServedHost(t *testing.T, name, target string, settings ...string) *servedHost {
	h := &servedHost{t: t, dir: t.TempDir(), hook: newReceiver(t), ping: newReceiver(t)}
	h.data = h.path("Data.fs")
	h.env = append(os.Environ(), "ZODBREPL_CONFIG="+h.path("site.yaml"), "ZODBREPL_NODE_NAME="+name,
		"XDG_STATE_HOME="+h.dir)
	require.NoError(t, os.Mkdir(h.path("repo"), 0o755))
	h.configure(target, settings...)
	return h
}

func newServedMaster(t *testing.T, target string, settings ...string) *servedHost {
	h := newServedHost(t, "bms1", target, settings...)
	content, err := os.ReadFile(filepath.Join(sources, "fixtures/data/plain.fs"))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(h.data, content, 0o640))
	return h
}

func newServedStandby(t *testing.T, target string, settings ...string) *servedHost {
	h := newServedHost(t, "bms2", target, settings...)
	require.NoError(t, node.State{Role: node.Standby}.Write(h.data))
	return h
}

func (h *servedHost) path(name string) string { return filepath.Join(h.dir, name) }

// configure writes the configuration. A later setting replaces an earlier one.
func (h *servedHost) configure(target string, settings ...string) {
	all := map[string]string{"data": h.data, "repository": h.path("repo"), "targets": "['" + target + "']",
		"from": "'" + target + "'", "scratch": h.dir, "min-free": "1K", "min-free-for": "1h", "interval": "50ms",
		"durable-every": "0s", "accept-handover": "true", "webhook": h.hook.URL, "ping-run": h.ping.URL}
	for _, s := range settings {
		name, value, _ := strings.Cut(s, ": ")
		all[name] = value
	}
	var text strings.Builder
	for name, value := range all {
		fmt.Fprintf(&text, "%s: %s\n", name, value)
	}
	h.write(text.String())
}

func (h *servedHost) write(configuration string) {
	require.NoError(h.t, os.WriteFile(h.path("site.yaml"), []byte(configuration), 0o600))
}

func (h *servedHost) start(args ...string) *servedHost {
	p := startWith(h.t, h.env, args...)
	h.process = p
	h.t.Cleanup(func() {
		if h.t.Failed() {
			h.t.Log(p.stderr.String(), h.notified())
		}
	})
	return h
}

func (h *servedHost) serve() *servedHost { return h.start("run") }

func (h *servedHost) end() {
	h.t.Helper()
	require.Zero(h.t, h.stop(h.t, syscall.SIGTERM))
}

func (h *servedHost) command(args ...string) (code int, output string) {
	cmd := exec.Command("zodbrepl", args...)
	cmd.Env = h.env
	out, _ := cmd.CombinedOutput()
	return cmd.ProcessState.ExitCode(), string(out)
}

func (h *servedHost) must(args ...string) string {
	h.t.Helper()
	code, output := h.command(args...)
	require.Zero(h.t, code, output)
	return output
}

// awaitCheck waits until the output of check has a text.
func (h *servedHost) awaitCheck(part string) (output string) {
	h.t.Helper()
	require.Eventually(h.t, func() bool {
		_, output = h.command("check")
		return strings.Contains(output, part)
	}, patience, 100*time.Millisecond, part)
	return output
}

func (h *servedHost) commit() { require.NoError(h.t, grow(h.data, false, 1, 200, "", false)) }

func (h *servedHost) awaitSameAs(master *servedHost) {
	h.t.Helper()
	until(h.t, "the standby has everything", func() bool { return same(h.t, master.data, h.data) })
}

func (h *servedHost) logged(part string) int { return strings.Count(h.stderr.String(), part) }

func (h *servedHost) awaitLog(part string, n int) {
	h.t.Helper()
	until(h.t, part, func() bool { return h.logged(part) >= n })
}

const (
	backupStarts = `"starting a job" command=backup`
	watchStarts  = `"starting a job" command=watch`
	verifyEnds   = `examination has ended" command=verify reason="exit code 0"`
	drillEnds    = `examination has ended" command=drill reason="exit code 0"`
)

// notified returns the notifications of the service so far.
func (h *servedHost) notified() []notification {
	_, bodies := h.hook.take()
	for _, body := range bodies {
		require.NoError(h.t, checkJSON("notify", []byte(body)))
		var n notification
		require.NoError(h.t, json.Unmarshal([]byte(body), &n))
		h.events = append(h.events, n)
	}
	return h.events
}

// awaitEvent waits for a notification, with "" of any event. It returns that and the earlier ones since the last call.
func (h *servedHost) awaitEvent(event, part string) []notification {
	h.t.Helper()
	i := -1
	until(h.t, event+" "+part, func() bool {
		i = slices.IndexFunc(h.notified(), func(n notification) bool {
			return (n.Event == event || event == "") && strings.Contains(n.Text, part)
		})
		return i >= 0
	})
	upTo := h.events[:i+1]
	h.events = h.events[i+1:]
	return upTo
}

// awaitPings waits for so many new pings of a kind. Between two of them lies a check.
func (h *servedHost) awaitPings(n int, request string) (body string) {
	h.t.Helper()
	h.ping.take()
	until(h.t, request, func() bool {
		got, bodies := h.ping.take()
		for i := range got {
			if got[i] == request {
				n, body = n-1, bodies[i]
			}
		}
		return n <= 0
	})
	return body
}

// jobPID returns the process of the live backup.
func (h *servedHost) jobPID() int {
	content, _ := os.ReadFile(h.path("repo/zodbrepl.running.lock"))
	pid, _ := strconv.Atoi(strings.TrimSpace(string(content)))
	return pid
}

func TestTheServiceFollowsTheRoleOfItsHost(t *testing.T) {
	t.Parallel()
	target := t.TempDir()
	one, two := newServedMaster(t, target).serve(), newServedStandby(t, target).serve()
	one.commit()
	two.awaitSameAs(one)
	one.awaitCheck("standbys 1")

	require.Contains(t, one.must("handover"), "the service follows the new master")
	two.awaitEvent("role", "has made this node the master")
	two.commit()
	one.awaitSameAs(two)
	require.NotContains(t, two.stderr.String(), "needs backups")
	two.awaitLog(drillEnds, 1)
	require.NotContains(t, two.stderr.String(), "holds no increment", "an examination waits for the first backup")

	// The master is lost with a commit, and returns after the failover.
	two.end()
	two.commit()
	require.Contains(t, one.must("promote"), "the service of this host starts them")
	one.commit()
	one.awaitLog(backupStarts, 2)
	one.awaitCheck("ZODBREPL OK - master")
	two.serve()
	two.awaitEvent("failure", "superseded")
	two.awaitPings(1, "POST /fail")

	two.must("rejoin")
	one.commit()
	two.awaitSameAs(one)
	two.awaitEvent("recovery", "")
	require.Contains(t, two.awaitPings(1, "POST /"), "standby")
	one.end()
	two.end()
}

func TestTheServiceTakesUpAChangedConfiguration(t *testing.T) {
	t.Parallel()
	old, next := t.TempDir(), t.TempDir()
	master, standby := newServedMaster(t, old).serve(), newServedStandby(t, old).serve()
	standby.awaitSameAs(master)

	master.configure(next)
	standby.configure(next)
	master.awaitLog(backupStarts, 2)
	standby.awaitLog(watchStarts, 2)
	master.commit()
	standby.awaitSameAs(master)

	// Neither an invalid file nor a new receiver interrupts the backups.
	master.configure(next, "codec: rar")
	master.awaitEvent("", "goes on with its last valid configuration")
	master.commit()
	standby.awaitSameAs(master)
	master.hook = newReceiver(t)
	master.configure(next)
	master.awaitEvent("recovery", "is OK again")
	require.Equal(t, 2, master.logged(backupStarts))
	master.end()
	standby.end()
}

func TestTheServiceNotifiesOnceOfWhatCheckReports(t *testing.T) {
	t.Parallel()
	target := t.TempDir()
	h := newServedMaster(t, target).serve()
	h.awaitLog(drillEnds, 1)
	h.awaitCheck("ZODBREPL OK")
	h.awaitPings(3, "POST /")
	h.notified()
	h.events = nil // a first backup on a busy machine takes longer than the service waits in a test

	h.configure(target, "min-free: 1000000G")
	events := h.awaitEvent("failure", "are free")
	require.Len(t, events, 1)
	require.Contains(t, events[0].Summary, "check of main on bms1 reports CRITICAL - ")
	require.Contains(t, events[0].Text, "next: free disk space")
	require.Contains(t, h.awaitPings(3, "POST /fail"), "are free")

	h.configure(target)
	require.Len(t, h.awaitEvent("recovery", "is OK again"), 1, "a problem that lasts is not reported again")
	h.awaitPings(1, "POST /")
	h.end()
}

func TestTheServiceExaminesOnceAWeek(t *testing.T) {
	t.Parallel()
	target := t.TempDir()
	master, standby := newServedMaster(t, target).serve(), newServedStandby(t, target).serve()
	master.awaitLog(verifyEnds, 1)
	master.awaitLog(drillEnds, 1)
	standby.awaitLog(verifyEnds, 1)
	standby.awaitPings(2, "POST /")
	require.Zero(t, standby.logged("command=drill"), "it would download every blob")

	for _, c := range []struct {
		later time.Duration
		runs  int
	}{{7*24*time.Hour + 3*time.Hour, 0}, {8 * 24 * time.Hour, 1}} { // a timer may be three hours late
		for _, h := range []*servedHost{master, standby} {
			h.end()
			h.env = append(h.env, "ZODBREPL_NOW="+time.Now().Add(c.later).Format(time.RFC3339))
			h.serve()
		}
		master.awaitLog(drillEnds, c.runs)
		for _, h := range []*servedHost{master, standby} {
			h.awaitLog(verifyEnds, c.runs)
			h.ping.take()
			pings := 0
			until(t, "two checks", func() bool { got, _ := h.ping.take(); pings += len(got); return pings > 2 })
			require.Equal(t, c.runs, h.logged(`examination" command=verify`), c.later)
		}
		require.Equal(t, c.runs, master.logged(`examination" command=drill`), c.later)
	}
	master.end()
	standby.end()
}

func TestAnIdleServiceListsNoBucket(t *testing.T) {
	t.Parallel()
	bucket := s3test.Start(t)
	target := bucket.URL("site")
	h := newServedMaster(t, target, "key: none")
	h.env = append(h.env, bucket.Env()...)
	h.serve().awaitLog(drillEnds, 1)
	requireIdle(t, h, bucket)
	h.end()

	standby := newServedStandby(t, target, "key: none", "interval: 1h")
	standby.env = append(standby.env, bucket.Env()...)
	standby.serve().awaitLog(verifyEnds, 1)
	requireIdle(t, standby, bucket)
	standby.end()
}

// requireIdle counts the requests of the checks between some pings.
func requireIdle(t *testing.T, h *servedHost, bucket *s3test.Server) {
	const checks, readsOfACheck = 4, 3
	h.awaitPings(3, "POST /")
	bucket.Reset()
	h.awaitPings(checks, "POST /")
	requests := bucket.Requests()
	for _, r := range requests {
		require.False(t, r.IsListing(), "%s in %v", r, requests)
	}
	require.NotEmpty(t, requests, "a check reads the bucket")
	require.LessOrEqual(t, len(requests), (checks+2)*readsOfACheck, "%v", requests)
}

func TestTheServiceWaitsForACommandAndOutlivesItsJob(t *testing.T) {
	t.Parallel()
	target, systemd := t.TempDir(), newManager(t)
	h := newServedMaster(t, target, "increment-every: 1h")
	h.env = append(h.env, "NOTIFY_SOCKET="+systemd.path, "WATCHDOG_USEC=200000")
	h.serve().awaitCheck("ZODBREPL OK")
	until(t, "the status of the job", func() bool { return systemd.heard("READY=1\nSTATUS=backup: ok") })

	code, output := h.command("run")
	require.Equal(t, 75, code, output)

	h.commit()
	resume, err := service.Pause(hostContext(t), h.data, "recover")
	require.NoError(t, err)
	require.Zero(t, h.jobPID())
	h.must("recover", "-r", target, "-o", h.path("copy.fs"))
	require.True(t, same(t, h.data, h.path("copy.fs")), "the last commit is saved")
	h.awaitPings(2, "POST /")
	require.Equal(t, 1, h.logged(backupStarts))
	resume()

	until(t, "the next job", func() bool { return h.jobPID() != 0 })
	require.NoError(t, syscall.Kill(h.jobPID(), syscall.SIGKILL))
	h.awaitLog(backupStarts, 3)
	h.awaitCheck("ZODBREPL OK")
	require.True(t, systemd.heard("WATCHDOG=1"))
	require.False(t, systemd.heard("STOPPING"))
	require.Equal(t, h.Process.Pid, systemd.sender())

	// The job does not outlive the service.
	until(t, "the third job", func() bool { return syscall.Kill(h.jobPID(), 0) == nil })
	h.stop(t, syscall.SIGKILL)
	until(t, "its end", func() bool { return h.jobPID() == 0 })
}

func TestAMasterWithoutItsDiskStaysTheMaster(t *testing.T) {
	t.Parallel()
	target := t.TempDir()
	h := newServedMaster(t, target)
	h.must("backup")
	disk := h.path("disk")
	require.NoError(t, os.Mkdir(disk, 0o755))
	h.configure(target, "data: "+filepath.Join(disk, "Data.fs"), "max-lag: 200ms")

	h.serve().awaitEvent("failure", "Data.fs")
	h.end()
	require.Zero(t, h.logged(watchStarts))
	left, err := os.ReadDir(disk)
	require.NoError(t, err)
	require.Empty(t, left, "a mount would hide it")
}

func TestCheckReportsAJobThatCannotRun(t *testing.T) {
	t.Parallel()
	target := t.TempDir()
	h := newServedMaster(t, target)
	h.must("backup")
	h.configure(target, "before-backup: 'false'")
	h.serve()
	require.Contains(t, h.awaitCheck("ZODBREPL CRITICAL"), "backup has ended: ")
	h.awaitEvent("failure", "backup has ended: ")

	h.configure(target)
	h.awaitCheck("ZODBREPL OK")
	h.end()
}

func TestCheckWarnsOfARunningCommandWithOtherSettings(t *testing.T) {
	t.Parallel()
	target, other := t.TempDir(), t.TempDir()
	master := newServedMaster(t, target).start("backup", "--live", "--storage", "main", "--level", "1")
	live := master.process
	standby := newServedStandby(t, target).start("watch")
	standby.awaitSameAs(master)
	for h, command := range map[*servedHost]string{master: "backup", standby: "watch"} {
		until(t, "the record", func() bool { r, _ := service.Read(h.data); return r.Command == command })
	}

	master.configure(target, "level: 9", "from: "+other, "keep-last: 5") // none of them is the live backup's
	master.awaitCheck("ZODBREPL OK")
	master.configure(target, "codec: none")
	master.awaitCheck("ZODBREPL WARNING - the live backup still runs with the earlier value of codec in ")
	standby.configure(target, "from: "+other)
	standby.awaitCheck("ZODBREPL WARNING - watch still runs with the earlier value of from in ")

	page := master.start("serve", "--http", ":0", "--refresh", "50ms").process
	url := "http://" + addressOf(t, page) + "/status"
	master.configure(target, "codec: none", "max-age: 1h")
	until(t, "the warning of serve", func() bool {
		_, body := httpGet(t, url)
		return strings.Contains(body, "serve still runs with the earlier value of max-age in ")
	})

	// The service waits for the end of the other command.
	master.serve().awaitEvent("", "zodbrepl backup is running for")
	require.Zero(t, master.logged(backupStarts))
	require.Zero(t, live.stop(t, syscall.SIGTERM))
	master.awaitLog(backupStarts, 1)
	master.awaitCheck("ZODBREPL OK")
	master.end()
	standby.end()
}

func TestOnePingSpeaksForAllDatabasesOfAHost(t *testing.T) {
	t.Parallel()
	testkit.Long(t, "two services")
	first, second := newServedMaster(t, t.TempDir()), newServedMaster(t, t.TempDir())
	second.ping, second.env = first.ping, first.env
	first.write(fmt.Sprintf("ping-run: %s\nmin-free: 1K\nscratch: %s\nstorages:\n"+
		"  first: {data: %s, repository: %s}\n  second: {data: %s, repository: %s}\n", first.ping.URL, first.dir,
		first.data, first.path("repo"), second.data, second.path("repo")))
	require.NotContains(t, first.must("config", "check"), "same URL")

	first.must("backup")
	first.start("run", "--storage", "first")
	require.Contains(t, first.awaitPings(2, "POST /fail"), "second: its service is not running")
	second.start("run", "--storage", "second")
	first.awaitPings(2, "POST /")
	first.end()
	require.Contains(t, first.awaitPings(2, "POST /fail"), "first: its service is not running")
	second.end()
}

func TestTheServiceTakesUpANewNodeName(t *testing.T) {
	t.Parallel()
	target := t.TempDir()
	h := newServedMaster(t, target, "node-name: first")
	h.env = slices.DeleteFunc(h.env, func(v string) bool { return strings.HasPrefix(v, "ZODBREPL_NODE_NAME=") })
	h.serve().awaitCheck("ZODBREPL OK")

	h.configure(target, "node-name: second")
	events := h.awaitEvent("failure", "check of main on second ")
	require.Contains(t, events[len(events)-1].Text, "--adopt")
	h.must("backup", "--adopt")
	h.awaitEvent("recovery", "check of main on second ")
	h.end()
}

func TestCheckShowsWhyAFormerMasterCannotFollow(t *testing.T) {
	t.Parallel()
	target, keys := t.TempDir(), t.TempDir()
	zodbrepl(t, "keygen", "-o", keys)
	writer := filepath.Join(t.TempDir(), "writer.key") // check warns of a recovery.key beside it
	require.NoError(t, os.Rename(filepath.Join(keys, "writer.key"), writer))
	one := newServedMaster(t, target, "key: "+writer).serve()
	two := newServedStandby(t, target, "key: "+filepath.Join(keys, "recovery.key")).serve()
	one.awaitCheck("standbys 1")
	two.awaitSameAs(one)

	one.must("handover")
	one.awaitCheck("rejoin --key RECOVERY.KEY")
	one.awaitCheck("the service then starts watch by itself")
	one.end()
	two.end()
}

// Like check, the service asks the repository that watch has followed: only the state may have its key.
func TestTheCheckOfTheServiceIgnoresTheSettingFrom(t *testing.T) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.WriteFile("z.yaml", []byte("data: Data.fs\nrepository: repo\nfrom: share\n"), 0o644))
	r, err := app.NewRequest(t.Context(), strings.Fields("zodbrepl run --config z.yaml"), io.Discard, io.Discard)
	require.NoError(t, err)

	node, err := (&planLoader{request: r, selection: r.Given}).resolve(t.Context(), servedNodeSettings)
	require.NoError(t, err)
	require.NotEmpty(t, node.Shared().Data)
	require.Empty(t, node.Shared().From)
}
