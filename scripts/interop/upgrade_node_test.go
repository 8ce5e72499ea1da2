//go:build interop

package interop

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
)

// installed is a host with the binary of some release. Its command lines are those that every release accepts.
type installed struct {
	*host
	program string
	env     []string
	address string // of its repository, as the other host reaches it
	writer  *writer
}

// installPair returns two hosts that have the same binary, and ship into each other's repository.
func installPair(t *testing.T, program string, overSFTP bool) (a, b *installed) {
	sockets, err := os.MkdirTemp("", "zeo")
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(sockets) })
	dir, home := t.TempDir(), sshtest.MakeHome(t)
	address := func(path string) string { return path }
	if overSFTP {
		server := sshtest.Start(t, sshtest.Options{Dir: dir})
		home.Trust(server)
		home.AddKey("id_ed25519", server.Key)
		address = server.URL
	}
	install := func(name string) *installed {
		h := newHost(t, dir, name, filepath.Join(sockets, name))
		return &installed{host: h, program: program, address: address(h.incoming),
			env: append(home.Env(), "ZODBREPL_CONFIG="+os.DevNull)}
	}
	return install("a"), install("b")
}

func (n *installed) command(args ...string) *exec.Cmd {
	cmd := exec.Command(n.program, args...)
	cmd.Env = n.env
	return cmd
}

func (n *installed) try(args ...string) result {
	cmd := n.command(args...)
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	err := cmd.Run()
	require.NotNil(n.t, cmd.ProcessState, "%v", err)
	return result{cmd.ProcessState.ExitCode(), out.String(), errs.String()}
}

// exits runs a command that must exit with that code.
func (n *installed) exits(code int, args ...string) result {
	n.t.Helper()
	r := n.try(args...)
	require.Equal(n.t, code, r.code, "%s %v:\n%s%s", n.program, args, r.stdout, r.stderr)
	return r
}

func (n *installed) backupArgs(more ...string) []string {
	return append([]string{"backup", "-f", n.data, "-r", n.incoming}, more...)
}

func (n *installed) status() (s status) {
	if r := n.try("status", "--json", "--data", n.data); r.code == 0 {
		require.NoError(n.t, json.Unmarshal([]byte(r.stdout), &s))
	}
	return s
}

// serve starts ZEO, and a client that commits until the end of the test or stopServing.
func (n *installed) serve() {
	require.NoError(n.t, exec.Command("/bin/sh", "-c", n.startZEO()).Run())
	n.started()
	n.serves(0)
	n.writer = startWriter(n.t, "trickle", n.socket, "one")
}

func (n *installed) stopServing() {
	n.writer.stop(n.t)
	n.kill()
}

// committed waits for new commits, and returns the last one.
func (n *installed) committed() filestorage.TID {
	n.writer.commitsAgain(n.t)
	n.writer.mu.Lock()
	defer n.writer.mu.Unlock()
	return n.writer.acked[len(n.writer.acked)-1]
}

// follow starts watch.
func (n *installed) follow(options ...string) {
	args := append([]string{"watch", "--from", n.incoming, "--data", n.data, "--interval", "50ms"}, options...)
	w := &watching{cmd: n.command(args...), errs: &bytes.Buffer{}, done: make(chan error, 1)}
	w.cmd.Stderr = w.errs
	require.NoError(n.t, w.cmd.Start())
	go func() { w.done <- w.cmd.Wait(); close(w.done) }()
	n.t.Cleanup(func() {
		_ = w.cmd.Process.Kill()
		if <-w.done; n.t.Failed() {
			n.t.Logf("%v:\n%s", w.cmd.Args, w.errs)
		}
	})
	n.watch = w
}

// upgrade installs today's binary, and restarts watch if it is running. ZEO keeps running.
func (n *installed) upgrade(watchOptions ...string) {
	n.program = binary
	if n.watch != nil {
		require.NoError(n.t, n.watch.cmd.Process.Signal(syscall.SIGTERM))
		require.NoError(n.t, <-n.watch.done, n.watch.errs)
		n.follow(watchOptions...)
	}
}

// reaches waits until the running watch has applied a transaction, and requires a prefix of the master's Data.fs.
func (n *installed) reaches(master *installed, tid filestorage.TID) {
	n.t.Helper()
	var got status
	until(n.t, "the standby has "+tid.String(), func() bool {
		require.Empty(n.t, n.watch.done, "watch has exited")
		got = n.status()
		return got.LastTID >= tid.String() && got.Condition.Name == "current"
	})
	want, err := os.ReadFile(master.data)
	require.NoError(n.t, err)
	have, err := os.ReadFile(n.data)
	require.NoError(n.t, err)
	require.GreaterOrEqual(n.t, int64(len(want)), got.Position)
	testkit.RequireSame(n.t, want[:got.Position], have[:got.Position])
}

// replicate backs up and ships twice while the client commits, and requires that the standby follows.
func (n *installed) replicate(standby *installed) {
	n.t.Helper()
	for range 2 {
		tid := n.committed()
		n.exits(0, n.shippingArgs(standby)...)
		standby.reaches(n, tid)
	}
}

// finish stops ZEO, and requires that the last backup makes the two Data.fs equal.
func (n *installed) finish(standby *installed) {
	n.t.Helper()
	n.stopServing()
	n.exits(0, n.backupArgs("--target", standby.address)...)
	want, err := os.ReadFile(n.data)
	require.NoError(n.t, err)
	until(n.t, "the standby has everything", func() bool { return standby.status().Position == int64(len(want)) })
	sameBytes(n.t, want, standby.data, "the standby")
	for _, repository := range []string{n.incoming, standby.address} {
		n.exits(0, "verify", "-r", repository)
		testkit.RequireSame(n.t, want, []byte(n.exits(0, "recover", "--stdout", "-r", repository).stdout))
	}
	until(n.t, "check is OK", func() bool { return n.check(standby).code == 0 })
}

func (n *installed) check(standby *installed) result {
	return n.try("check", "-f", n.data, "-r", n.incoming, "--target", standby.address)
}

// inode identifies Data.fs. The file stays open, so that a new one cannot get the same number.
func (n *installed) inode() uint64 {
	f, err := os.Open(n.data)
	require.NoError(n.t, err)
	n.t.Cleanup(func() { f.Close() })
	info, err := f.Stat()
	require.NoError(n.t, err)
	return info.Sys().(*syscall.Stat_t).Ino
}
