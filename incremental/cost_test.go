package incremental

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/dirstate"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/testing/testkit"
)

// opened returns the names of the files and directories of a repository that are opened while do runs, in their order.
// A directory ends with a slash. The kernel reports them: there is no counter in the code that could miss one.
func opened(t testing.TB, dir backend.Dir, do func()) (names []string) {
	t.Helper()
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	require.NoError(t, err)
	defer unix.Close(fd)
	dirs := make(map[int32]string)
	for _, sub := range []string{"", history.Dir, layout.HintsDir, layout.PrunedDir, layout.StandbyDir} {
		wd, err := unix.InotifyAddWatch(fd, dir.Path(sub), unix.IN_OPEN|unix.IN_ACCESS)
		if err == nil {
			dirs[int32(wd)] = sub
		}
	}
	do()
	buf := make([]byte, 1<<20)
	for {
		n, err := unix.Read(fd, buf)
		if err == unix.EAGAIN {
			return names
		}
		require.NoError(t, err)
		for b := buf[:n]; len(b) > 0; {
			wd, mask, size := int32(binary.NativeEndian.Uint32(b)), binary.NativeEndian.Uint32(b[4:]),
				binary.NativeEndian.Uint32(b[12:])
			name := string(bytes.TrimRight(b[16:16+size], "\x00"))
			b = b[16+size:]
			require.Zero(t, mask&unix.IN_Q_OVERFLOW)
			switch listed := mask&unix.IN_ISDIR != 0; {
			case listed && mask&unix.IN_ACCESS != 0 && name == "": // a long one is read in pieces
				names = slices.Compact(append(names, dirs[wd]+"/"))
			case !listed && mask&unix.IN_OPEN != 0 && name != layout.LockName:
				names = append(names, path.Join(dirs[wd], name))
			}
		}
	}
}

// moved returns how many bytes this process has read and written so far, and in how many calls.
func moved(t testing.TB) (bytes, calls int) {
	t.Helper()
	b, err := os.ReadFile("/proc/self/io")
	require.NoError(t, err)
	var read, written, reads, writes int
	_, err = fmt.Sscanf(string(b), "rchar: %d\nwchar: %d\nsyscr: %d\nsyscw: %d", &read, &written, &reads, &writes)
	require.NoError(t, err)
	return read + written, reads + writes
}

func TestTheCostOfABackupDoesNotFollowTheHistory(t *testing.T) {
	type cost struct{ quiet, delta, bytes, calls int }
	var costs []cost
	w := newWorld(t)
	w.growBy(4 * repository.EndHashSpan) // less has a shorter end to hash
	made := 0
	for _, increments := range []int{10, testkit.Size(150, 2000)} {
		for ; made < increments; made++ {
			w.grow(1)
			w.backup()
		}
		var c cost
		files := opened(t, w.repo, func() { require.Equal(t, "none", w.backup().Action) })
		c.quiet = len(files)
		require.LessOrEqual(t, c.quiet, 4, "%v", files)
		txn := w.g.BeginRandom(w.rng, 2, 300)
		require.NoError(t, txn.Vote())
		again := opened(t, w.repo, func() { require.Equal(t, "none", w.backup().Action) })
		require.Equal(t, files, again, "what is not committed is nothing new")
		require.NoError(t, txn.Abort())

		w.growBy(5000)
		bytes, calls := moved(t)
		files = append(files, opened(t, w.repo, func() { require.Equal(t, "delta", w.backup().Action) })...)
		made++
		c.bytes, c.calls = moved(t)
		c.bytes, c.calls, c.delta = c.bytes-bytes, c.calls-calls, len(files)-c.quiet
		for _, f := range files {
			require.False(t, strings.HasSuffix(f, "/"), "it lists nothing: %v", files)
		}
		costs = append(costs, c)
	}
	t.Logf("%+v", costs)
	require.Equal(t, costs[0].quiet, costs[1].quiet)
	require.Equal(t, costs[0].delta, costs[1].delta)
	require.InDelta(t, costs[0].bytes, costs[1].bytes, testkit.Size(5000.0, 10_000)) // the .dat has 70 for each
	if !testing.Short() {
		// The calls include those with which the runtime wakes its poller, and their number follows the load.
		require.InDelta(t, costs[0].calls, costs[1].calls, 10)
	}
	w.whole()
}

// Two changes within one unit of the file system's time have the same time, so a backup gives the directory an earlier
// one.
func TestAChangeOfTheDirectoryInTheSameMomentIsSeen(t *testing.T) {
	for _, action := range []string{"none", "delta"} {
		w := newWorld(t)
		for range 3 {
			w.grow(1)
			w.backup()
		}
		if action == "delta" {
			w.grow(1)
		}
		now := time.Now().Truncate(dirstate.Tick)
		require.Equal(t, action, w.backup().Action)
		last := incrementsOf(t, w.repo)[1]
		require.NoError(t, os.Remove(w.repo.Path(last.File)))
		require.NoError(t, os.Chtimes(string(w.repo), now, now))
		res := w.backup()
		require.Equal(t, "full", res.Action)
		require.Contains(t, res.Reason, last.File+" is missing")
	}
}

// The first delta proves that the repository creates names exclusively, which changes the directory.
func TestTheFirstDeltaCausesNoListing(t *testing.T) {
	w := newWorld(t)
	w.grow(2)
	w.backup()
	require.NoError(t, os.RemoveAll(w.repo.Path(layout.HintsDir)))
	for range 2 { // the first makes the directory of the hints
		require.Equal(t, "none", w.backup().Action)
	}
	for range 2 {
		w.grow(1)
		files := opened(t, w.repo, func() { require.Equal(t, "delta", w.backup().Action) })
		require.NotContains(t, files, "/")
	}
}

func TestADirectoryThatSeemsUnchangedIsListedOnceADay(t *testing.T) {
	w := newWorld(t)
	for range 2 {
		w.grow(1)
		w.backup()
	}
	lists := func() bool {
		return slices.Contains(opened(t, w.repo, func() { require.Equal(t, "none", w.backup().Action) }), "/")
	}
	require.False(t, lists())
	h := hints.ReadOwn(t.Context(), w.repo)
	h.Tidy.Listed = h.Tidy.Listed.Add(-dirstate.ListAgain)
	require.NoError(t, h.Write(t.Context(), w.repo))
	require.True(t, lists())
	require.False(t, lists())
}

// listingsOf counts the listings of a directory. inotify cannot, if two run side by side.
type listingsOf struct {
	backend.Dir
	mu    sync.Mutex
	times map[string]int
}

func (l *listingsOf) List(ctx context.Context, dir string) ([]os.DirEntry, error) {
	entries, err := l.Dir.List(ctx, dir)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		l.times[dir+"/"]++
	}
	return entries, err
}

func TestAChainIsReadOnce(t *testing.T) {
	w := newWorld(t)
	for range 20 {
		w.grow(1)
		w.backup()
	}
	times := make(map[string]int)
	files := opened(t, w.repo, func() {
		_, err := verify.Repository(t.Context(), &listingsOf{Dir: w.repo, times: times}, verify.Options{})
		require.NoError(t, err)
	})
	for _, f := range files {
		if !strings.HasSuffix(f, "/") {
			times[f]++
		}
	}
	// The ends of the log are read again: they tell the lineage and the timeline.
	ends := []string{history.Name{Epoch: 1}.Path(), headOf(t, w.repo).Head.Path()}
	for f, n := range times {
		if !slices.Contains(ends, f) {
			require.Equal(t, 1, n, f)
		}
	}
	require.Greater(t, len(times), 2*20)
}
