package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
)

// patience bounds every wait for another process: far beyond what a busy machine takes.
const patience = 2 * time.Minute

// process is a command that runs as it does from a shell: TestMain has put it on the PATH.
type process struct {
	*exec.Cmd
	stderr output
	ended  chan error
}

// output is what a process has written so far.
type output struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.Write(p)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.String()
}

func start(t *testing.T, args ...string) *process {
	t.Helper()
	return startWith(t, nil, args...)
}

// startWith is start in an environment of its own.
func startWith(t *testing.T, env []string, args ...string) *process {
	t.Helper()
	return startChanged(t, func(c *exec.Cmd) { c.Env = env }, args...)
}

// startChanged is start for a command that change prepares.
func startChanged(t *testing.T, change func(*exec.Cmd), args ...string) *process {
	t.Helper()
	p := &process{Cmd: exec.Command("zodbrepl", args...), ended: make(chan error, 1)}
	p.Stdout, p.Stderr = io.Discard, &p.stderr
	change(p.Cmd)
	require.NoError(t, p.Start())
	var waiting sync.WaitGroup
	waiting.Go(func() { p.ended <- p.Wait() })
	t.Cleanup(func() {
		_ = p.Process.Kill()
		waiting.Wait() // it must not write while its directory is removed
	})
	return p
}

// stop sends the signal, unless the process has ended by itself, and returns the exit code.
func (p *process) stop(t *testing.T, s os.Signal) (code int) {
	t.Helper()
	if err := p.Process.Signal(s); !errors.Is(err, os.ErrProcessDone) {
		require.NoError(t, err)
	}
	select {
	case <-p.ended:
	case <-time.After(patience):
		require.Fail(t, "does not end", p.stderr.String())
	}
	return p.ProcessState.ExitCode()
}

// until waits for something that another process does.
func until(t *testing.T, what string, ok func() bool) {
	t.Helper()
	require.Eventually(t, ok, patience, 5*time.Millisecond, what)
}

func zodbrepl(t *testing.T, args ...string) {
	t.Helper()
	out, err := exec.Command("zodbrepl", args...).CombinedOutput()
	require.NoError(t, err, "%s", out)
}

func same(t *testing.T, a, b string) bool {
	t.Helper()
	x, err := os.ReadFile(a)
	require.NoError(t, err)
	y, err := os.ReadFile(b)
	return err == nil && bytes.Equal(x, y)
}

func TestSIGTERMEndsAWatchCleanly(t *testing.T) {
	dir := t.TempDir()
	master, standby, repo := filepath.Join(dir, "master.fs"), filepath.Join(dir, "standby.fs"),
		filepath.Join(dir, "repo")
	require.NoError(t, os.Mkdir(repo, 0o755))
	require.NoError(t, grow(master, true, 5, 300, "", false))
	zodbrepl(t, "backup", "-f", master, "-r", repo)

	for _, sig := range []os.Signal{syscall.SIGTERM, os.Interrupt} {
		t.Run(sig.String(), func(t *testing.T) {
			// So long an interval that only a hint from the file system makes it look again in time.
			p := start(t, "watch", "--from", repo, "--data", standby, "--interval", "1h")
			until(t, "the first look", func() bool { return same(t, master, standby) })
			require.NoError(t, grow(master, false, 2, 300, "", false))
			zodbrepl(t, "backup", "-f", master, "-r", repo)
			until(t, "the second increment", func() bool { return same(t, master, standby) })

			require.Zero(t, p.stop(t, sig), p.stderr.String())
			require.NotContains(t, p.stderr.String(), "ERROR")
			require.FileExists(t, standby+".index")
		})
	}
}

// Otherwise systemd would report a service as failed that was stopped while it started.
func TestASignalBeforeAServiceHasBegunIsNoFailure(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, dir := range []string{"repo", "share"} {
		require.NoError(t, os.Mkdir(dir, 0o755))
	}
	require.NoError(t, grow("Data.fs", true, 5, 300, "", false))
	zodbrepl(t, "backup", "-f", "Data.fs", "-r", "repo", "--target", "share")
	ctx, stop := context.WithCancel(t.Context())
	stop()
	for _, line := range []string{
		"backup --live -f Data.fs -r repo --target share",
		"watch --from share --data standby.fs",
		"serve --data Data.fs --http :0",
		"serve --zeo ./socket -r repo --at latest --scratch .",
	} {
		var errs bytes.Buffer
		require.NoError(t, execute(ctx, strings.Fields("zodbrepl "+line), io.Discard, &errs), line)
		require.NotContains(t, errs.String(), "stopped by a signal", line)
	}
}

func TestSIGINTLeavesNothingBehind(t *testing.T) {
	testkit.Long(t, "the signal must arrive before the command ends")
	requireNothingLeft(t, 250_000, interrupted)
}

func TestACancelledCommandLeavesNothingBehind(t *testing.T) {
	requireNothingLeft(t, 300, cancelled)
}

// requireNothingLeft verifies that a command that is interrupted in the middle leaves nothing half done under its
// name, and no temporary file.
func requireNothingLeft(t *testing.T, objectSize int,
	interrupt func(t *testing.T, dir string, args []string) (code int, told string)) {
	dir := t.TempDir()
	data, repo, whole := filepath.Join(dir, "Data.fs"), filepath.Join(dir, "repo"), filepath.Join(dir, "whole")
	require.NoError(t, os.Mkdir(repo, 0o755))
	require.NoError(t, os.Mkdir(whole, 0o755))
	require.NoError(t, grow(data, true, 30, objectSize, "", false))
	zodbrepl(t, "backup", "-f", data, "-r", whole)
	output := filepath.Join(dir, "out", "Data.fs")
	require.NoError(t, os.Mkdir(filepath.Dir(output), 0o755))

	for _, c := range []struct {
		name string
		dir  string // where it writes
		args []string
	}{
		{"backup", repo, []string{"backup", "-f", data, "-r", repo}},
		{"recover", filepath.Dir(output), []string{"recover", "-r", whole, "-o", output}},
	} {
		t.Run(c.name, func(t *testing.T) {
			code, told := interrupt(t, c.dir, c.args)
			require.Equal(t, 1, code)
			require.Regexp(t, `zodbrepl: stopped by a signal\n  .* (is|are) unchanged.*\n`, told)
			require.Empty(t, temporary(t, c.dir))
			require.Empty(t, names(t, c.dir, func(n string) bool { return !strings.HasSuffix(n, ".lock") }))
			zodbrepl(t, c.args...) // and it can be done again
		})
	}
	zodbrepl(t, "verify", "-r", repo)
	require.True(t, same(t, data, output))
}

// cancelled runs a command in this process, and cancels it when it first consults its context with a temporary file in
// dir.
func cancelled(t *testing.T, dir string, args []string) (code int, told string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	check := func() {
		if len(temporary(t, dir)) > 0 {
			cancel()
		}
	}
	var errs bytes.Buffer
	err := execute(consulted{ctx, check}, append([]string{"zodbrepl"}, args...), io.Discard, &errs)
	return fault.ExitCode(err), errs.String()
}

// consulted is a context that calls a function before it answers. Contexts that are derived from it pass Value on.
type consulted struct {
	context.Context
	before func()
}

func (c consulted) Err() error {
	c.before()
	return c.Context.Err()
}

func (c consulted) Value(key any) any {
	c.before()
	return c.Context.Value(key)
}

// interrupted runs a command again and again, from an empty directory, until the signal comes before its end.
func interrupted(t *testing.T, dir string, args []string) (code int, told string) {
	t.Helper()
	for range 20 {
		p := start(t, args...)
		// Something of it is there, and bytes are being written.
		until(t, "the temporary file", func() bool { return len(temporary(t, dir)) > 0 || len(p.ended) > 0 })
		if code = p.stop(t, os.Interrupt); code != 0 {
			return code, p.stderr.String()
		}
		for _, name := range names(t, dir, func(string) bool { return true }) {
			require.NoError(t, os.Remove(filepath.Join(dir, name)))
		}
	}
	require.Fail(t, "it is done before every signal")
	return 0, ""
}

func temporary(t *testing.T, dir string) []string {
	t.Helper()
	return names(t, dir, func(n string) bool { return strings.HasSuffix(n, ".tmp") })
}

func names(t *testing.T, dir string, which func(string) bool) (found []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && which(d.Name()) {
			found = append(found, path)
		}
		return nil // a file may vanish meanwhile
	})
	require.NoError(t, err)
	return found
}

// The successor and the repository that it follows are lost while the role is offered to it.
func TestAMasterWhoseSuccessorIsLostIsPromotedAgain(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, dir := range []string{"repo", "share"} {
		require.NoError(t, os.Mkdir(dir, 0o755))
	}
	require.NoError(t, grow("Data.fs", true, 3, 300, "", false))
	zodbrepl(t, "backup", "-f", "Data.fs", "-r", "repo", "--target", "share")
	holds := func(pattern, part string) bool {
		found, err := filepath.Glob(pattern)
		require.NoError(t, err)
		return slices.ContainsFunc(found, func(path string) bool {
			b, err := os.ReadFile(path)
			return err == nil && bytes.Contains(b, []byte(part))
		})
	}
	standby := start(t, "watch", "--from", "share", "--data", "standby.fs", "--accept-handover")
	until(t, "the standby accepts", func() bool { return holds("share/"+statuses, `"acceptance"`) })
	standby.stop(t, syscall.SIGKILL)
	handover := start(t, "handover", "--data", "Data.fs", "-r", "repo", "--to", "share")
	until(t, "the offer", func() bool { return holds("share/log/*", `"kind": "offer"`) })
	handover.stop(t, syscall.SIGKILL)
	// On a host with a network file system, a child does the work, and dies a moment after its parent.
	until(t, "the locks are free", func() bool {
		locks, err := filepath.Glob("repo/*.lock")
		return err == nil && !slices.ContainsFunc(locks, backend.IsLocked)
	})
	require.NoError(t, os.RemoveAll("share"))

	command := func(code int, args ...string) string {
		t.Helper()
		var out, errs bytes.Buffer
		require.Equal(t, code, run(append([]string{"zodbrepl"}, args...), &out, &errs), errs.String())
		return out.String() + errs.String()
	}
	require.Contains(t, command(3, "backup", "-f", "Data.fs", "-r", "repo"), "the role is offered")
	require.Contains(t, command(1, "handover", "--data", "Data.fs", "-r", "repo", "--to", "share", "--cancel"),
		"permanently lost: zodbrepl promote --data ")
	require.Contains(t, command(0, "promote", "--data", "Data.fs", "-r", "repo"), "in epoch 2")
	command(0, "backup", "-f", "Data.fs", "-r", "repo")
	require.True(t, holds("repo/log/00002-0000000000", `"kind": "promoted"`))
}
