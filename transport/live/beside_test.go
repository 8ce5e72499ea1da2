package live_test

import (
	"context"
	"encoding/binary"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/fixtures"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore"
	"zodbrepl/restore/standby"
)

// An increment of a large database, or a slow line, takes long. The standby gets each commit all the same.
func TestCommitsArriveWhileAnIncrementIsMadeAndSent(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.o.Every = 100 * time.Millisecond
		var making, sending atomic.Bool // they take for ever
		var held sync.WaitGroup
		hold := func(ctx context.Context, while *atomic.Bool) {
			for while.Load() && ctx.Err() == nil {
				time.Sleep(10 * time.Millisecond)
			}
		}
		backup, ship := s.o.Backup, s.o.Targets[0].Ship
		s.o.Backup = func(ctx context.Context, had history.Boundary) error {
			hold(ctx, &making)
			return backup(ctx, had)
		}
		s.o.Targets[0].Ship = func(ctx context.Context, known bool) error {
			hold(ctx, &sending)
			return ship(ctx, known)
		}
		s.run()
		s.until(s.target, "the first increment")
		data := filepath.Join(t.TempDir(), "Data.fs")
		ctx, cancel := context.WithCancel(t.Context())
		defer held.Wait()
		defer cancel()
		held.Go(func() {
			o := standby.WatchOptions{Source: s.target, Data: data, Interval: s.o.Every}
			if !s.o.Deaf {
				o.Hint = string(s.target)
			}
			if _, err := standby.Watch(ctx, o); err != nil {
				t.Error(err)
			}
		})
		arrives := func(what string) {
			t.Helper()
			s.commit(2)
			want, err := os.ReadFile(s.g.Path())
			require.NoError(t, err)
			require.Eventually(t, func() bool {
				got, err := os.ReadFile(data)
				return err == nil && string(got) == string(want)
			}, time.Minute, 10*time.Millisecond, what)
		}
		arrives("the journal")
		making.Store(true)
		time.Sleep(2 * s.o.Every)
		arrives("an increment is made")
		sending.Store(true)
		making.Store(false)
		before := s.backups.Load()
		for s.backups.Load() < before+3 {
			arrives("increments are sent")
		}
		out := filepath.Join(t.TempDir(), "recovered.fs")
		_, err := restore.Recover(t.Context(), restore.RecoverOptions{Source: s.target, Output: out})
		require.NoError(t, err)
		got, err := os.ReadFile(out)
		require.NoError(t, err)
		want, err := os.ReadFile(s.g.Path())
		require.NoError(t, err)
		require.Equal(t, want, got, "the target has all, although not in increments")
		sending.Store(false)
		arrives("all were sent")
		require.NoError(t, s.end())
		left, err := os.ReadDir(s.target.Path(journal.Dir))
		require.NoError(t, err)
		require.Empty(t, left)
	})
}

// read returns how many files of some directories are opened while do runs.
func read(t *testing.T, do func(), dirs ...string) (files int) {
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	require.NoError(t, err)
	defer unix.Close(fd)
	for _, dir := range dirs {
		_, err := unix.InotifyAddWatch(fd, dir, unix.IN_OPEN)
		require.NoError(t, err)
	}
	do()
	buf := make([]byte, 1<<20)
	n, err := unix.Read(fd, buf)
	require.NoError(t, err)
	for b := buf[:n]; len(b) > 0; b = b[16+binary.NativeEndian.Uint32(b[12:]):] {
		files++
	}
	return files
}

func TestALongHistoryCostsALiveBackupNothing(t *testing.T) {
	cost := func(t *testing.T, s *site, increments int64) int {
		for range increments {
			s.commit(1)
			require.NoError(t, s.o.Backup(t.Context(), history.Boundary{}))
		}
		s.run()
		s.until(s.target, "all increments")
		next := history.Name{Epoch: 1, Number: increments + 1}
		files := read(t, func() {
			s.commit(5)
			large := fixtures.Record{OID: 9000, Data: make([]byte, 2<<20)} // it needs an increment
			_, err := s.g.Commit("", "", large)
			require.NoError(t, err)
			require.Eventually(t, func() bool {
				_, err := os.Stat(s.target.Path(next.Path()))
				_, jerr := os.Stat(s.target.Path(journal.Name(next)))
				return err == nil && jerr == nil
			}, time.Minute, 10*time.Millisecond)
		}, s.o.Repository.Path(history.Dir), s.target.Path(history.Dir), string(s.o.Repository), string(s.target))
		require.NoError(t, s.end())
		return files
	}
	few := make(map[bool]int) // in simulated time, and in real time
	onSite(t, func(t *testing.T, s *site) { few[s.o.Deaf] = cost(t, s, 3) })
	onSite(t, func(t *testing.T, s *site) {
		increments := testkit.Size[int64](40, 120)
		few, many := few[s.o.Deaf], cost(t, s, increments)
		t.Logf("%d files are opened with 3 increments, %d with %d", few, many, increments)
		require.Less(t, many, few+int(increments)/2, "some more looks at the newest ones do not count")
	})
}
