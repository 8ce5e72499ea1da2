package main

import (
	"bytes"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// twoDatabases makes a configuration with two masters, and a commit in one that no repository has.
func twoDatabases(t *testing.T) {
	t.Helper()
	t.Chdir(t.TempDir())
	t.Setenv("ZODBREPL_CONFIG", "z.yaml")
	t.Setenv("ZODBREPL_NOW", "2024-03-01T10:30:00Z")
	t.Setenv("TERM", "xterm")
	t.Setenv("NO_COLOR", "")
	config := "storages:\n"
	for _, name := range []string{"one", "two"} {
		require.NoError(t, os.Mkdir(name, 0o755))
		require.NoError(t, grow(name+".fs", true, 2, 100, "2024-03-01T10:00:00Z", false))
		config += "  " + name + ": {data: " + name + ".fs, repository: " + name + ", no-blobs: true}\n"
	}
	require.NoError(t, os.WriteFile("z.yaml", []byte(config), 0o644))
	var out bytes.Buffer
	require.Zero(t, run([]string{"zodbrepl", "backup"}, &out, &out), out.String())
	require.NoError(t, grow("two.fs", false, 1, 100, "2024-03-01T10:05:00Z", false))
}

// shownAt returns what status shows at a terminal of that size.
func shownAt(t *testing.T, columns, rows uint16, args ...string) string {
	t.Helper()
	tty, shown := terminal(t)
	require.NoError(t, unix.IoctlSetWinsize(int(tty.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: rows, Col: columns}))
	code := run(append([]string{"zodbrepl", "status"}, args...), tty, &bytes.Buffer{})
	text := shown()
	require.Zero(t, code, text)
	return strings.ReplaceAll(text, "\r\n", "\n")
}

func TestStatusAtATerminalIsColouredAndAsWideAsThat(t *testing.T) {
	twoDatabases(t)
	text := shownAt(t, 60, 24)
	require.Regexp(t, "^\x1b\\[1;31mCRITICAL\x1b\\[0m   two:\n", text)
	require.Contains(t, text, "\n\x1b[1mone\x1b[0m        master, epoch 1; ")
	t.Setenv("NO_COLOR", "1")
	plain := shownAt(t, 60, 24)
	require.NotContains(t, plain, "\x1b")
	require.Contains(t, plain, "two:\n           ")
	require.Contains(t, plain, "\nnext       check that zodbrepl backup runs, and read its log messages\n",
		"a command with a line break cannot be pasted")
	t.Setenv("NO_COLOR", "")
	t.Setenv("TERM", "dumb")
	free := regexp.MustCompile(`[\d.]+ .iB\s+free`) // others write to that disk, too
	require.Equal(t, free.ReplaceAllString(plain, ""), free.ReplaceAllString(shownAt(t, 60, 24), ""))
	shownAt(t, 5, 2)
	require.Regexp(t, `/one: is up to date; .*\n.*\n +reaches back to 2024-03-01 10:00:`, shownAt(t, 500, 24))
}

func TestStatusWatchLeavesTheTerminalAsItWas(t *testing.T) {
	twoDatabases(t)
	tty, shown, end := openTerminal(t)
	require.NoError(t, unix.IoctlSetWinsize(int(tty.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 4, Col: 30}))
	cmd := exec.Command("zodbrepl", "status", "--watch", "--interval", "10ms")
	cmd.Stdout = tty
	require.NoError(t, cmd.Start())
	require.Eventually(t, func() bool { return strings.Count(shown.String(), "\x1b[H") > 2 }, patience,
		10*time.Millisecond)
	require.NoError(t, cmd.Process.Signal(syscall.SIGINT))
	require.NoError(t, cmd.Wait())
	end()
	text := shown.String()
	const enter, leave = "\x1b[?1049h\x1b[?25l\x1b[?7l", "\x1b[?7h\x1b[?25h\x1b[?1049l"
	require.True(t, strings.HasPrefix(text, enter) && strings.HasSuffix(text, leave), "%q", text)
	frames := strings.Split(strings.TrimSuffix(strings.TrimPrefix(text, enter), leave), "\x1b[H")[1:]
	for _, frame := range frames {
		require.Equal(t, 3, strings.Count(frame, "\n"), "%q", frame)
	}
}
