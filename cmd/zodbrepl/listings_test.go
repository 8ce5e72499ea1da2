package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
)

// listed counts how often the directories of a repository were read: its own, and that of its log.
type listed struct{ files, log int }

// listings counts how often f, which runs in this process, reads the directories of a repository. The kernel reports
// it: whoever lists a directory opens it and then reads from it, and whoever only makes a name durable opens it and
// reads nothing.
func listings(t *testing.T, repo string, f func()) (n listed) {
	t.Helper()
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	require.NoError(t, err)
	events := os.NewFile(uintptr(fd), "inotify")
	defer events.Close()
	watch := func(dir string) int {
		// Openings of files come between those of the directory, so that the kernel merges no two listings into one.
		wd, err := unix.InotifyAddWatch(fd, dir, unix.IN_OPEN|unix.IN_ACCESS|unix.IN_ATTRIB)
		if errors.Is(err, fs.ErrNotExist) {
			return -1
		}
		require.NoError(t, err)
		return wd
	}
	files, log := watch(repo), watch(filepath.Join(repo, "log"))
	counts := map[int]*int{files: &n.files, log: &n.log}
	ended := make(chan error, 1)
	go func() { ended <- countListings(events, files, counts) }()
	f()
	require.NoError(t, os.Chmod(repo, 0o755)) // the end, for the goroutine
	require.NoError(t, <-ended)
	return n
}

// countListings counts the listings of each watched directory, until the mode of the last one changes.
func countListings(events *os.File, last int, counts map[int]*int) error {
	b, opened := make([]byte, 64<<10), make(map[int]bool)
	for {
		got, err := events.Read(b)
		if err != nil {
			return err
		}
		for e := b[:got]; len(e) > 0; {
			wd, mask := int(int32(binary.NativeEndian.Uint32(e))), binary.NativeEndian.Uint32(e[4:])
			name := binary.NativeEndian.Uint32(e[12:])
			e = e[unix.SizeofInotifyEvent+name:]
			switch {
			case mask&unix.IN_Q_OVERFLOW != 0:
				return fmt.Errorf("events were lost")
			case mask&unix.IN_ISDIR == 0 || name > 0:
			case mask&unix.IN_ATTRIB != 0 && wd == last:
				return nil
			case mask&unix.IN_OPEN != 0:
				opened[wd] = true
			case mask&unix.IN_ACCESS != 0 && opened[wd]:
				*counts[wd]++
				opened[wd] = false
			}
		}
	}
}

// Opening a place lists nothing, so the number of listings does not depend on the number of increments. The bounds are
// what the commands need today. status reads the first names, to find out whether the file system answers.
func TestHowOftenACommandListsARepositoryDoesNotDependOnItsIncrements(t *testing.T) {
	bounds := map[string]listed{
		"ship": {4, 4}, // with the first audit

		"ship, in its repository": {0, 0}, "ship, nothing new": {0, 0},
		"list": {1, 1}, "log": {0, 1}, "verify": {1, 1}, "recover": {1, 1}, "status": {1, 2}, "rejoin": {0, 1},
		"watch": {0, 1}, "watch, nothing new": {0, 1},
		"promote": {0, 6}, "promote, all applied": {0, 3}, "promote again": {0, 2},
		"backup": {1, 2}, "backup, nothing new": {0, 0},
	}
	p := newPair(t, sshtest.Options{})
	for _, d := range []string{"mirror", "other", "early"} {
		require.NoError(t, os.MkdirAll(filepath.Join(d, "log"), 0o755))
	}
	require.Equal(t, listed{3, 2}, listings(t, "repo", func() {
		for i := range 3 {
			_, err := os.ReadDir("repo")
			require.NoError(t, err)
			_, err = os.ReadFile("repo/zodbrepl.lock")
			require.NoError(t, err)
			if i > 0 {
				_, err = os.ReadDir("repo/log")
				require.NoError(t, err)
				_, err = os.ReadFile("repo/log/00001-0000000001")
				require.NoError(t, err)
			}
		}
	}), "the counter counts")

	p.run(0, "ship", "-r", "repo", "--target", "early")
	for _, s := range []string{"a.fs", "b.fs"} {
		p.run(0, "watch", "--once", "--from", "early", "--data", s)
	}
	for range testkit.Size(20, 200) {
		p.backup()
	}
	count := func(name, dir string, code int, args ...string) {
		t.Helper()
		n := listings(t, dir, func() { p.run(code, args...) })
		// A listing counts twice if another goroutine opens the directory meanwhile. A reader can be counted again.
		isReader := slices.Contains([]string{"list", "log", "verify", "recover", "status"}, name)
		for try := 0; isReader && try < 3 && (n.files > bounds[name].files || n.log > bounds[name].log); try++ {
			require.NoError(t, errors.Join(os.RemoveAll("recovered.fs"), os.RemoveAll("recovered.fs.index")))
			n = listings(t, dir, func() { p.run(code, args...) })
		}
		t.Logf("%-24s %+v", name, n)
		require.LessOrEqual(t, n.files, bounds[name].files, "%s: the files", name)
		require.LessOrEqual(t, n.log, bounds[name].log, "%s: the log", name)
	}
	count("ship", "mirror", 0, "ship", "-r", "repo", "--target", "mirror")
	count("ship", "other", 0, "ship", "-r", "repo", "--target", "other")
	count("ship, in its repository", "repo", 0, "ship", "-r", "repo", "--target", "early")
	count("ship, nothing new", "mirror", 0, "ship", "-r", "repo", "--target", "mirror")
	count("list", "mirror", 0, "list", "-r", "mirror")
	count("log", "mirror", 0, "log", "-r", "mirror")
	count("verify", "mirror", 0, "verify", "-r", "mirror")
	count("recover", "mirror", 0, "recover", "-r", "mirror", "-o", "recovered.fs")
	count("status", "early", 0, "status", "--data", "a.fs", "--from", "early")
	count("watch", "mirror", 0, "watch", "--once", "--from", "mirror", "--data", "standby.fs")
	p.same("standby.fs")
	count("watch, nothing new", "mirror", 0, "watch", "--once", "--from", "mirror", "--data", "standby.fs")
	count("promote, all applied", "mirror", 0, "promote", "--data", "standby.fs", "--from", "mirror")
	count("promote again", "mirror", 0, "promote", "--data", "standby.fs", "--from", "mirror")
	count("promote", "early", 0, "promote", "--data", "a.fs", "--from", "early")
	p.promoted("a.fs")
	count("promote", "other", 0, "promote", "--data", "new.fs", "--from", "other")
	p.promoted("new.fs")
	count("rejoin", "other", 0, "rejoin", "--data", "b.fs", "--from", "other", "--dry-run")
	p.grow()
	count("backup", "repo", 0, "backup", "-f", "Data.fs", "-r", "repo")
	// A backup relies on the times of the directory when they are old enough to show every change.
	old := time.Now().Add(-time.Hour)
	require.NoError(t, os.Chtimes("repo", old, old))
	p.run(0, "backup", "-f", "Data.fs", "-r", "repo")
	count("backup, nothing new", "repo", 0, "backup", "-f", "Data.fs", "-r", "repo")
}
