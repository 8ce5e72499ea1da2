package main

import (
	"bytes"
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/restore/restoretest"
)

// pair is a master in this process's directory and another host, which an SSH server serves.
type pair struct {
	t      *testing.T
	server *sshtest.Server
	clock  time.Time
}

func newPair(t *testing.T, o sshtest.Options) *pair {
	t.Helper()
	if o.Dir == "" {
		o.Dir = t.TempDir()
	}
	p := &pair{t: t, server: sshtest.Start(t, o), clock: time.Date(2024, 3, 1, 10, 0, 0, 0, time.UTC)}
	home := sshtest.NewHome(t)
	home.Trust(p.server)
	home.AddKey("id_ed25519", p.server.Key)
	t.Chdir(t.TempDir())
	require.NoError(t, os.Mkdir("repo", 0o755))
	require.NoError(t, grow("Data.fs", true, 3, 300, p.clock.Format(time.RFC3339), false))
	p.backup()
	return p
}

// run runs a command and requires its exit code.
func (p *pair) run(code int, args ...string) (stdout, stderr string) {
	p.t.Helper()
	var out, err bytes.Buffer
	require.Equal(p.t, code, run(append([]string{"zodbrepl"}, args...), &out, &err), "%s\n%s", args, err.String())
	return out.String(), err.String()
}

// grow commits to Data.fs, an hour after the last time.
func (p *pair) grow() {
	p.t.Helper()
	p.clock = p.clock.Add(time.Hour)
	require.NoError(p.t, grow("Data.fs", false, 3, 300, p.clock.Format(time.RFC3339), false))
	p.t.Setenv("ZODBREPL_NOW", p.clock.Add(time.Minute).Format(time.RFC3339))
}

func (p *pair) backup() {
	p.t.Helper()
	p.grow()
	p.run(0, "backup", "-f", "Data.fs", "-r", "repo")
}

// url names the directory of the other host.
func (p *pair) url() string { return p.server.URL(p.server.Dir) }

func (p *pair) same(name string) {
	p.t.Helper()
	want, err := os.ReadFile("Data.fs")
	require.NoError(p.t, err)
	got, err := os.ReadFile(name)
	require.NoError(p.t, err)
	require.True(p.t, bytes.Equal(want, got), "%s is not Data.fs", name)
}

// promoted requires that a promoted Data.fs has all of the master's.
func (p *pair) promoted(name string) {
	p.t.Helper()
	restoretest.RequireExpired(p.t, restoretest.Read(p.t, "Data.fs"), restoretest.Read(p.t, name))
}

func TestAStandbyFollowsWhatIsPushedAndItsPromotionEndsTheMaster(t *testing.T) {
	p := newPair(t, sshtest.Options{})
	p.run(0, "ship", "-r", "repo", "--target", p.url())
	require.NoError(t, os.Mkdir("bms2", 0o755))
	p.run(0, "watch", "--once", "--from", p.server.Dir, "--data", "bms2/Data.fs")
	p.same("bms2/Data.fs")

	p.backup()
	stdout, _ := p.run(0, "ship", "-v", "-r", "repo", "--target", p.url())
	require.Contains(t, stdout, "1 increment")
	require.Contains(t, stdout, "standby on ")
	require.NotContains(t, stdout, "behind")
	p.backup()
	stdout, stderr := p.run(0, "ship", "-v", "-r", "repo", "--target", p.url())
	require.Contains(t, stdout, "1 increment behind, the oldest made at ", "it has not looked since")
	require.Contains(t, stderr, "a standby lags") // the clock of the test stands in the past

	p.run(0, "promote", "--data", "bms2/Data.fs", "--from", p.server.Dir)
	p.promoted("bms2/Data.fs")
	_, stderr = p.run(3, "ship", "-r", "repo", "--target", p.url())
	require.Contains(t, stderr, "was promoted (epoch 2 in")
	_, stderr = p.run(3, "backup", "-f", "Data.fs", "-r", "repo")
	require.Contains(t, stderr, "next: ")
}

func TestAStandbyPullsThroughAnAccountThatMayOnlyRead(t *testing.T) {
	served := t.TempDir()
	p := newPair(t, sshtest.Options{Dir: served, ReadOnly: true})
	publish := func() { require.NoError(t, os.CopyFS(filepath.Join(served, p.clock.Format("15")), os.DirFS("repo"))) }
	publish()
	from := func() string { return p.server.URL(filepath.Join(served, p.clock.Format("15"))) }
	p.run(0, "watch", "--once", "--from", from(), "--data", "standby.fs")
	p.same("standby.fs")
	p.backup()
	publish()
	stdout, _ := p.run(0, "watch", "--once", "--json", "--from", from(), "--data", "standby.fs")
	p.same("standby.fs")
	require.Contains(t, stdout, `"applied_count": 1`)

	stdout, _ = p.run(0, "list", "--increments", "-r", from())
	require.Equal(t, 2, strings.Count(stdout, "Z\n"), "two increments with their times: %s", stdout)
	p.run(0, "verify", "-r", from())
	p.run(0, "recover", "-r", from(), "-o", "recovered.fs")
	p.same("recovered.fs")
	stdout, _ = p.run(0, "status", "--data", "standby.fs", "--json")
	var status struct {
		Condition struct{ Name string }
	}
	require.NoError(t, json.Unmarshal([]byte(stdout), &status))
	require.Equal(t, "current", status.Condition.Name)

	_, stderr := p.run(1, "ship", "-r", "repo", "--target", p.server.URL(served))
	require.Contains(t, stderr, "cannot be written")
	require.Contains(t, stderr, "next: give the SSH account permission")
	require.NoFileExists(t, filepath.Join(served, "zodbrepl.lock"))
}

func TestOneTargetOfSeveralThatFailsIsNamedAndHoldsBackNoOther(t *testing.T) {
	p := newPair(t, sshtest.Options{})
	for _, d := range []string{"one", "two"} {
		require.NoError(t, os.Mkdir(filepath.Join(p.server.Dir, d), 0o755))
	}
	full := sshtest.Full(100)
	p.server.SetRule(func(r sshtest.Request) sshtest.Verdict {
		if strings.Contains(r.Path, "/two") {
			return full(r)
		}
		return sshtest.Pass
	})
	stdout, stderr := p.run(1, "ship", "--json", "-r", "repo", "--target", p.url()+"/one", "--target", p.url()+"/two",
		"--target",
		p.url()+"/three")
	require.Contains(t, stderr, "target "+p.url()+"/two is full")
	require.Contains(t, stderr, p.url()+"/three does not exist")
	require.NotContains(t, stderr, p.url()+"/one")
	var results []struct {
		Target, Error string
		Increments    []string `json:"shipped_increments"`
	}
	require.NoError(t, json.Unmarshal([]byte(stdout), &results))
	require.Len(t, results, 3)
	require.Empty(t, results[0].Error)
	require.Len(t, results[0].Increments, 1)
	require.Contains(t, results[1].Error, "is full")
	require.Contains(t, results[2].Error, "does not exist")
	p.run(0, "verify", "-r", p.url()+"/one")
	p.server.SetRule(nil)
	p.run(0, "ship", "-r", "repo", "--target", p.url()+"/two")
	p.run(0, "verify", "-r", p.url()+"/two")
	require.NoDirExists(t, filepath.Join(p.server.Dir, "three"))
}

func TestAHostThatIsNotKnownIsAcceptedOnDemandOnly(t *testing.T) {
	p := newPair(t, sshtest.Options{})
	known := filepath.Join(os.Getenv("HOME"), ".ssh", "known_hosts")
	require.NoError(t, os.Remove(known))
	_, stderr := p.run(1, "list", "-r", p.url())
	require.Contains(t, stderr, "is not known")
	require.Contains(t, stderr, "--accept-new-host-key")
	require.NoFileExists(t, known)
	_, stderr = p.run(0, "list", "-r", p.url(), "--accept-new-host-key")
	require.Contains(t, stderr, "accepted from now on")
	_, stderr = p.run(0, "list", "-r", p.url())
	require.Empty(t, stderr)
}

// newer is a repository without the files that a directory has.
type newer struct {
	fs.FS
	dir string
}

func (n newer) ReadDir(name string) ([]fs.DirEntry, error) {
	entries, err := fs.ReadDir(n.FS, name)
	return slices.DeleteFunc(entries, func(e fs.DirEntry) bool {
		_, err := os.Stat(filepath.Join(n.dir, name, e.Name()))
		return err == nil && !e.IsDir()
	}), err
}

func TestASiteWithBlobsIsRecoveredFromAnotherHost(t *testing.T) {
	p := newPair(t, sshtest.Options{})
	g, err := fixtures.Open("Data.fs", fixtures.Options{NoSync: true})
	require.NoError(t, err)
	restoretest.CommitBlobs(t, g, "blobs", 5001, 5002)
	require.NoError(t, g.Close())
	p.run(0, "backup", "-f", "Data.fs", "-r", "repo", "--blobs", "blobs", "--target", p.url())
	recoverTo := func(code int, to string, args ...string) (stderr string) {
		require.NoError(t, os.Mkdir(to, 0o755))
		args = append(args, "-r", p.url(), "-o", to+"/Data.fs", "--blobs", to+"/blobs")
		_, stderr = p.run(code, append([]string{"recover"}, args...)...)
		return stderr
	}
	recoverTo(0, "whole", "--blob-link") // there is nothing to link
	p.same("whole/Data.fs")
	restoretest.RequireBlobs(t, "whole/Data.fs", "whole/blobs")

	lost, err := filepath.Glob(filepath.Join(p.server.Dir, "blobs", "*", "0000000000001389.*"))
	require.NoError(t, err)
	require.Len(t, lost, 1)
	require.NoError(t, os.Remove(lost[0]))
	require.Contains(t, recoverTo(4, "refused"), "is missing 1 blob")
	require.NoFileExists(t, "refused/Data.fs")
	require.NoDirExists(t, "refused/blobs")
}

func TestTheNotificationsOfABackupReadTheFindingsOfAnotherHost(t *testing.T) {
	p := newPair(t, sshtest.Options{})
	backup := []string{"backup", "-f", "Data.fs", "-r", "repo", "--target", p.url(), "--notify",
		"echo $ZODBREPL_RESULT_EVENT >>events"}
	p.run(0, backup...)
	full, err := filepath.Glob(filepath.Join(p.server.Dir, "*.fsz"))
	require.NoError(t, err)
	good := restoretest.Read(t, full[0])
	require.NoError(t, os.WriteFile(full[0], make([]byte, len(good)), 0o644))
	p.run(4, "verify", "-r", p.server.Dir) // on that host

	_, stderr := p.run(0, backup...)
	require.Contains(t, stderr, "a finding is not cleared")
	require.NoError(t, os.WriteFile(full[0], good, 0o644))
	p.run(0, "verify", "-r", p.server.Dir)
	p.run(0, backup...)
	require.Equal(t, "failure\nrecovery\n", string(restoretest.Read(t, "events")))
}
