package main

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/internal/testing/testkit"
)

// stoppable is a directory with a master, its repository and a standby, in which commands are stopped while they wait.
// The limit after a signal is lifted, so each command has to end by itself.
type stoppable struct {
	*testing.T
	dir string
}

func newStoppable(t *testing.T) stoppable {
	s := stoppable{t, t.TempDir()}
	for _, dir := range []string{"repo", "share", ".ssh"} {
		require.NoError(t, os.Mkdir(s.path(dir), 0o700))
	}
	require.NoError(t, grow(s.path("Data.fs"), true, 3, 100_000, "", false))
	success(t, "backup", "--no-blobs", "-f", s.path("Data.fs"), "-r", s.path("repo"))
	success(t, "watch", "--once", "-f", s.path("standby.fs"), "--from", s.path("repo"))
	return s
}

func (s stoppable) path(name string) string { return filepath.Join(s.dir, name) }

func (s stoppable) start(t *testing.T, change func(*exec.Cmd), line string, more ...string) *process {
	t.Helper()
	return startChanged(t, func(c *exec.Cmd) {
		c.Dir, c.Env = s.dir, append(os.Environ(), "HOME="+s.dir)
		if change != nil {
			change(c)
		}
	}, append(strings.Fields(line), more...)...)
}

// stopAtFIFO stops a command that reads a FIFO into which nothing is written, and returns its exit code.
func (s stoppable) stopAtFIFO(t *testing.T, fifo, line string) int {
	t.Helper()
	require.NoError(t, unix.Mkfifo(s.path(fifo), 0o600))
	defer os.Remove(s.path(fifo))
	p, writer := s.start(t, nil, line), -1
	until(t, "it opens the FIFO", func() bool {
		writer, _ = unix.Open(s.path(fifo), unix.O_WRONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
		return writer >= 0 || len(p.ended) > 0
	})
	require.GreaterOrEqual(t, writer, 0, p.stderr.String())
	defer unix.Close(writer)
	return p.stop(t, syscall.SIGTERM)
}

func TestSIGTERMEndsEachCommandThatWaitsForItsConfiguration(t *testing.T) {
	t.Parallel()
	s, lines := newStoppable(t), map[string]int{"config --config config show": 1}
	for _, c := range app.AllCommands {
		if c.IsConfigurable() {
			lines[c.Name+" --config "+c.Name] = map[string]int{"check": 2, "watch": -1, "serve": -1,
				"run": -1}[c.Name] + 1
		}
	}
	for line, code := range lines {
		t.Run(line, func(t *testing.T) {
			t.Parallel()
			require.Equal(t, code, s.stopAtFIFO(t, strings.Fields(line)[2], line))
		})
	}
}

func TestSIGTERMEndsACommandThatWaitsForAnotherFile(t *testing.T) {
	t.Parallel()
	const watch = "watch --from repo -f standby.fs "
	for _, c := range []struct {
		fifo, line string
		code       int
	}{
		{"users", watch + "--http :0 --http-users users", 0},
		{"cert", "serve -f Data.fs --http :0 --tls-cert cert --tls-key key", 0},
		{"users", "backup --live -f Data.fs -r repo --http :0 --http-users users", 0},
		{"cert", watch + "--zeo ./socket --zeo-cert cert --zeo-key key --zeo-clients clients", 0},
		{"cert", "serve -f Data.fs --zeo ./socket --zeo-cert cert --zeo-key key --zeo-clients clients", 0},
		{".ssh/config", "list -r sftp://" + testkit.FreeAddress(t) + "/repo", 1},
	} {
		t.Run(c.line, func(t *testing.T) {
			t.Parallel()
			require.Equal(t, c.code, newStoppable(t).stopAtFIFO(t, c.fifo, c.line))
		})
	}
}

func TestNoCommandWaitsForAFIFOInThePlaceOfADataFs(t *testing.T) {
	t.Parallel()
	s := newStoppable(t)
	require.NoError(t, unix.Mkfifo(s.path("fifo"), 0o600))
	for _, line := range []string{"backup -f fifo -r share", "watch -f fifo --from repo", "promote -f fifo",
		"handover -f fifo -r repo", "rejoin -f fifo --from repo", "status -f fifo", "check -f fifo",
		"check --preflight -f fifo -r repo", "serve --zeo ./socket -f fifo", "recover -r repo -o fifo",
		"wait -f fifo --from repo", "inspect fifo", "diff Data.fs fifo", "check-fs -f fifo", "index -f fifo",
		"repozo -B -f fifo -r share", "repozo -R -r repo -o fifo"} {
		p := s.start(t, nil, line)
		until(t, line, func() bool { return len(p.ended) > 0 })
		require.Error(t, <-p.ended, line)
	}
}

func TestSIGTERMEndsEachCommandThatWaitsForAHook(t *testing.T) {
	t.Parallel()
	lines := []string{"backup -f Data.fs -r repo --before", "ship -r repo --target share --before",
		"promote -f standby.fs --before", "handover -f Data.fs -r repo --before",
		"rejoin -f standby.fs --from repo --before", "recover -r repo -o new.fs --before",
		"watch -f new.fs --from repo --before-replay", "backup -f Data.fs -r repo --after",
		"backup -f Data.fs -r missing --on-failure", "verify -r missing --notify", "promote -f standby.fs --exec"}
	for _, command := range app.NamesWith(app.Hooked) {
		require.True(t, slices.ContainsFunc(lines, func(l string) bool { return strings.HasPrefix(l, command) }))
	}
	for _, line := range lines {
		t.Run(line, func(t *testing.T) {
			t.Parallel()
			s := newStoppable(t)
			p := s.start(t, nil, line, "echo $$ >pid.tmp; mv pid.tmp pid; exec sleep 600")
			var hook int
			until(t, "the hook runs", func() bool {
				b, _ := os.ReadFile(s.path("pid"))
				_, err := fmt.Sscan(string(b), &hook)
				return err == nil || len(p.ended) > 0
			})
			require.NotZero(t, hook, p.stderr.String())
			require.GreaterOrEqual(t, p.stop(t, syscall.SIGTERM), 0)
			require.ErrorIs(t, syscall.Kill(hook, 0), syscall.ESRCH, "the hook has ended too")
		})
	}
}

// As in "zodbrepl inspect Data.fs | less".
func TestSIGTERMEndsACommandWhoseOutputNobodyReads(t *testing.T) {
	t.Parallel()
	s := newStoppable(t)
	for _, line := range testkit.Size([]string{"recover -r repo --stdout"}, []string{"recover -r repo --stdout",
		"repozo -R -r repo", "inspect Data.fs", "diff Data.fs repo", "list -r repo", "log -r repo", "config example",
		"status -f Data.fs", "version", "--help"}) {
		t.Run(line, func(t *testing.T) {
			t.Parallel()
			r, w, err := os.Pipe()
			require.NoError(t, err)
			defer r.Close()
			defer w.Close()
			size, err := unix.FcntlInt(w.Fd(), unix.F_SETPIPE_SZ, 4096)
			require.NoError(t, err)
			_, err = w.Write(make([]byte, size))
			require.NoError(t, err)
			p := s.start(t, func(c *exec.Cmd) { c.Stdout = w }, line)
			until(t, "it writes", func() bool { return isWriting(p.Process.Pid) })
			require.Equal(t, 1, p.stop(t, syscall.SIGTERM))
		})
	}
}

// isWriting reports whether a thread of the process waits to write to its standard output.
func isWriting(pid int) bool {
	calls, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/syscall", pid))
	return slices.ContainsFunc(calls, func(path string) bool {
		b, _ := os.ReadFile(path)
		return strings.HasPrefix(string(b), fmt.Sprintf("%d 0x1 ", unix.SYS_WRITE))
	})
}

func TestSIGTERMEndsACommandThatWaitsForInput(t *testing.T) {
	t.Parallel()
	s := newStoppable(t)
	t.Run("at the prompt of recover", func(t *testing.T) {
		tty, shown, end := openTerminal(t)
		t.Cleanup(end)
		p := s.start(t, func(c *exec.Cmd) { c.Stdin, c.Stdout = tty, tty }, "recover -r repo -o new.fs")
		until(t, "the question", func() bool { return strings.Contains(shown.String(), "for the newest:") })
		require.Equal(t, 1, p.stop(t, syscall.SIGTERM))
		require.NoFileExists(t, s.path("new.fs"))
	})
	t.Run("syncfs", func(t *testing.T) {
		var answers *bufio.Reader
		p := s.start(t, func(c *exec.Cmd) {
			c.Stdout = nil
			_, ierr := c.StdinPipe()
			out, oerr := c.StdoutPipe()
			require.NoError(t, errors.Join(ierr, oerr))
			answers = bufio.NewReader(out)
		}, "syncfs repo")
		_, _ = answers.ReadString('\n') // on some file systems it refuses
		require.Equal(t, 1, p.stop(t, syscall.SIGTERM))
	})
}
