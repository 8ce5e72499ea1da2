package live_test

import (
	"bytes"
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
	"zodbrepl/transport/live"
)

// sizes returns the sizes of the files below a directory.
func sizes(t *testing.T, dir string) map[string]int64 {
	files := make(map[string]int64)
	require.NoError(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		fi, err := e.Info()
		if !e.IsDir() && err == nil {
			files[path] = fi.Size()
		}
		return err
	}))
	return files
}

// descriptors returns the number of open files below a directory.
func descriptors(t *testing.T, dir string) (n int) {
	dir, err := filepath.EvalSymlinks(dir)
	require.NoError(t, err)
	open, err := os.ReadDir("/proc/self/fd")
	require.NoError(t, err)
	for _, fd := range open {
		if path, _ := os.Readlink("/proc/self/fd/" + fd.Name()); strings.HasPrefix(path, dir) {
			n++
		}
	}
	return n
}

// inBubble returns the number of goroutines in the bubble of the caller. The bubble itself notices only those that
// outlive the test, and not those that pile up until it ends.
func inBubble(t *testing.T) int {
	stacks := make([]byte, 1<<20)
	stacks = stacks[:runtime.Stack(stacks, true)]
	bubble := regexp.MustCompile(`synctest bubble \d+\b`).Find(stacks) // the caller's stack comes first
	require.NotNil(t, bubble)
	return bytes.Count(stacks, bubble)
}

// checks counts how often a live backup checks Data.fs.
type checks struct{ n atomic.Int64 }

func (c *checks) Moved()                    { c.n.Add(1) }
func (*checks) BackedUp(error)              {}
func (*checks) Paused(bool)                 {}
func (*checks) Read(time.Time)              {}
func (*checks) Delivered(string, time.Time) {}
func (*checks) Arrives(string, error)       {}

func heap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func cpu(t *testing.T) time.Duration {
	var u unix.Rusage
	require.NoError(t, unix.Getrusage(unix.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// TestAQuietTimeCostsNothing lets a master and its standby run without a commit. A day of looks at every second would
// take 10 seconds of processor time: it has as many backups as any day, and a look between them.
func TestAQuietTimeCostsNothing(t *testing.T) {
	t.Run("twenty minutes", func(t *testing.T) { rest(t, time.Second, 20*time.Minute) })
	t.Run("hours", func(t *testing.T) { rest(t, 5*time.Minute, testkit.Size(2*time.Hour, 24*time.Hour)) })
}

func rest(t *testing.T, look, long time.Duration) {
	s := newSite(t)
	var checked checks
	s.o.Poll, s.o.Deaf, s.o.Observer = look, true, &checked
	dir := filepath.Dir(s.o.Data)
	data := filepath.Join(dir, "standby.fs")
	restoretest.Simulate(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() {
			if err := live.Run(ctx, s.o); err != nil {
				t.Error(err)
			}
		})
		running.Go(func() {
			o := standby.WatchOptions{Source: s.target, Data: data, Interval: max(look, standby.DefaultInterval),
				LiveInterval: look}
			if _, err := standby.Watch(ctx, o); err != nil {
				t.Error(err)
			}
		})
		time.Sleep(10 * time.Minute)
		synctest.Wait()
		files, open, goroutines := sizes(t, dir), descriptors(t, dir), inBubble(t)
		size, used := heap(), cpu(t)
		backups, before := s.backups.Load(), checked.n.Load()

		time.Sleep(long)
		synctest.Wait()
		used = cpu(t) - used
		require.Greater(t, s.backups.Load(), backups+int64(long/live.DefaultEvery)/2)
		require.Equal(t, files, sizes(t, dir))
		// Each backup would leave one, and there were four or more.
		require.Less(t, descriptors(t, dir), open+4)
		require.Less(t, inBubble(t), goroutines+4)
		require.LessOrEqual(t, checked.n.Load()-before, int64(long/look+2*(long/live.DefaultEvery+1)),
			"one check at each poll, and two for each backup")
		if !testing.Short() { // these are of the whole process, and depend on the machine
			require.Less(t, heap()-size, int64(384<<10)) // a pool may keep a buffer of 256 KiB, until real time passes
			require.Less(t, used, long/1000, "0.1 % of a core")
		}
		cancel()
		running.Wait()
	})
}
