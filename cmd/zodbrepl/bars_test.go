package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/restoretest"
)

// terminal returns one, and what is read from it when it is closed.
func terminal(t *testing.T) (tty *os.File, shown func() string) {
	t.Helper()
	tty, b, end := openTerminal(t)
	return tty, func() string {
		end()
		return b.String()
	}
}

// openTerminal returns a terminal, what it has shown so far, and what closes it.
func openTerminal(t *testing.T) (tty *os.File, shown *output, end func()) {
	t.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	require.NoError(t, err)
	fd := int(master.Fd())
	require.NoError(t, unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0))
	n, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	require.NoError(t, err)
	require.NoError(t, unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: 40, Col: 200}))
	tty, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0)
	require.NoError(t, err)
	shown = &output{}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, _ = io.Copy(shown, master) // ends with EIO when the other end is closed
	}()
	return tty, shown, func() {
		tty.Close()
		<-done
		master.Close()
	}
}

func TestABackupAndARecoveryShowTheirBlobsAtATerminal(t *testing.T) {
	t.Chdir(t.TempDir())
	g, err := fixtures.Create("Data.fs", fixtures.Options{NoSync: true})
	require.NoError(t, err)
	oids := make([]filestorage.OID, testkit.Size(50, 2000))
	for i := range oids {
		oids[i] = filestorage.OID(i + 1)
	}
	restoretest.CommitBlobs(t, g, "blobs", oids...)
	require.NoError(t, g.Close())
	require.NoError(t, os.Mkdir("repo", 0o755))
	bar := fmt.Sprintf(`blobs +\d+ of %d, [0-9.]+ \S+ .*%%`, len(oids))
	tty, shown := terminal(t)
	code := run([]string{"zodbrepl", "backup", "-f", "Data.fs", "-r", "repo", "--blobs", "blobs"}, &bytes.Buffer{},
		tty)
	text := shown()
	require.Zero(t, code, text)
	require.Regexp(t, bar, text)
	tty, shown = terminal(t)
	code = run([]string{"zodbrepl", "recover", "-r", "repo", "-o", "new.fs", "--blobs", "new"}, &bytes.Buffer{}, tty)
	text = shown()
	require.Zero(t, code, text)
	require.Regexp(t, bar, text)
}

func TestShipShowsABarForEachTargetAtATerminal(t *testing.T) {
	p := newPair(t, sshtest.Options{})
	require.NoError(t, grow("Data.fs", false, 40, 20_000, p.clock.Add(time.Minute).Format(time.RFC3339), false))
	p.backup()
	there := filepath.Join(t.TempDir(), "directory")
	require.NoError(t, os.Mkdir(there, 0o755))
	tty, shown := terminal(t)
	// Slow enough for a bar to be drawn.
	code := run([]string{"zodbrepl", "ship", "-r", "repo", "--target", p.url(), "--target", there,
		"--limit-rate", "2M", "-v"}, &bytes.Buffer{}, tty)
	text := shown()
	require.Zero(t, code, text)
	for _, target := range []string{p.url(), there} {
		require.Regexp(t, regexp.QuoteMeta(target)+` +2024-\S+ [0-9.]+ \S+ of [0-9.]+ \S+, files left: \d .*%.* left`,
			text)
		require.Contains(t, text, "msg=shipped target="+target, "log lines stand above the bars")
	}
}

func TestShipShowsNoBarsElsewhere(t *testing.T) {
	p := newPair(t, sshtest.Options{})
	_, stderr := p.run(0, "ship", "-r", "repo", "--target", p.url())
	require.Empty(t, stderr)
	_, stderr = p.run(0, "ship", "-v", "-r", "repo", "--target", p.url())
	require.NotContains(t, stderr, "\x1b")
}
