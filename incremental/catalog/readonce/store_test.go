package readonce

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/internal/testing/testkit"
)

const (
	entry = "log/00001-0000000042"
	list  = "2026-01-01-00-00-00.blobs"
	delta = "2026-01-01-00-00-00.deltafsz"
	large = 3*maxPiece + 1
)

// remote is a directory that counts how often a file is opened.
type remote struct {
	backend.Place
	t       *testing.T
	dir     string
	scratch string
	reserve int64
	store   *Store
	kept    backend.Place

	mu    sync.Mutex
	opens map[string]int
}

func newRemote(t *testing.T) *remote {
	r := &remote{t: t, dir: t.TempDir(), scratch: t.TempDir(), opens: map[string]int{}}
	r.Place = backend.Dir(r.dir)
	r.store = New(r.scratch, func() int64 { return r.reserve })
	t.Cleanup(r.store.Close)
	r.kept = r.store.Wrap(r, "remote")
	return r
}

func (r *remote) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	r.mu.Lock()
	r.opens[name]++
	r.mu.Unlock()
	return r.Place.Open(ctx, name)
}

func (r *remote) put(name string, size int) []byte {
	content := testkit.Noise(size)
	path := filepath.Join(r.dir, name)
	require.NoError(r.t, os.MkdirAll(filepath.Dir(path), 0o700))
	require.NoError(r.t, os.WriteFile(path, content, 0o600))
	return content
}

func (r *remote) open(name string) io.Reader {
	f, err := r.kept.Open(r.t.Context(), name)
	require.NoError(r.t, err)
	r.t.Cleanup(func() { f.Close() })
	return f
}

// downloads reads and verifies a file twice, and returns how many of the two reads have reached the storage.
func (r *remote) downloads(name string, want []byte) int {
	before := r.opens[name]
	for range 2 {
		f := r.open(name)
		got, err := io.ReadAll(f)
		require.NoError(r.t, err)
		require.Equal(r.t, want, got)
		streams.MarkVerified(f)
	}
	return r.opens[name] - before
}

func (r *remote) setFree(bytes int64) {
	r.t.Cleanup(diskspace.Simulate(func() (size, free int64) { return 1 << 40, bytes }, r.scratch))
}

func TestOnlyFilesThatNeverChangeAreKept(t *testing.T) {
	for name, want := range map[string]int{entry: 1, list: 1, delta: 1, "2026-01-01-00-00-00.fsz": 1,
		entry + ".hole": 2, "2026-01-01-00-00-00.dat": 2, "journal/00001-0000000042": 2, "blobs/01/a.blobs": 2,
		"pruned/00001-0000000001_00001-0000000002": 2, "standby/b": 2, "patches/2026-01-01-00-00-00.fsz": 2} {
		r := newRemote(t)
		require.Equal(t, want, r.downloads(name, r.put(name, 100)), name)
	}
}

func TestFilesOfAnySizeComeBackAndLeaveNoName(t *testing.T) {
	for _, size := range []int{0, 1, maxPiece - 1, maxPiece, maxPiece + 1, 2 * maxPiece, large} {
		r := newRemote(t)
		require.Equal(t, 1, r.downloads(list, r.put(list, size)), size)
		left, err := os.ReadDir(r.scratch)
		require.NoError(t, err)
		require.Empty(t, left)
	}
}

func TestAFileThatWasNotVerifiedToItsEndIsReadAgain(t *testing.T) {
	r := newRemote(t)
	r.put(list, 100)
	_, err := io.ReadAll(r.open(list))
	require.NoError(t, err)

	f := r.open(list)
	_, err = io.CopyN(io.Discard, f, 50)
	require.NoError(t, err)
	streams.MarkVerified(f)

	require.Equal(t, 1, r.downloads(list, r.put(list, 101)))
}

func TestADamagedEntryIsAlwaysReadFromTheStorage(t *testing.T) {
	r := newRemote(t)
	r.put(entry, 100)
	_, err := repository.ReadLog(r.kept).Read(t.Context(), history.Name{Epoch: 1, Number: 42})
	require.Error(t, err)
	require.Equal(t, 2, r.opens[entry], "the log reads it again before it calls it damaged")
}

func TestARemovedFileIsMissingForListingsAndProbes(t *testing.T) {
	r := newRemote(t)
	r.downloads(delta, r.put(delta, 100))
	require.NoError(t, r.Remove(t.Context(), delta))

	require.ErrorIs(t, streams.TryOpen(t.Context(), r.kept, delta), fs.ErrNotExist)
	files, err := dirlimit.ListAtLeast(t.Context(), r.kept, dirlimit.Part{})
	require.NoError(t, err)
	require.Empty(t, files)
}

func TestCopiesDoNotShareFiles(t *testing.T) {
	a, b := newRemote(t), newRemote(t)
	b.kept = a.store.Wrap(b, "another")
	require.Equal(t, 1, a.downloads(entry, a.put(entry, 100)))
	require.Equal(t, 1, b.downloads(entry, b.put(entry, 200)))
}

func TestALargeIncrementTakesDiskSpaceOnlyForAnAnnouncedRead(t *testing.T) {
	r := newRemote(t)
	content := r.put(delta, large)
	require.Equal(t, 2, r.downloads(delta, content))
	require.Nil(t, r.store.increments.scratch)

	release := KeepIncrements(r.kept, 0)
	require.Equal(t, 1, r.downloads(delta, content))
	release()
	require.Equal(t, 2, r.downloads(delta, content))

	Expect(r.kept, repository.Increment{File: delta, End: large})
	require.Equal(t, 1, r.downloads(delta, content))
}

func TestWithoutScratchSpaceAFileIsDownloadedAgain(t *testing.T) {
	for name, c := range map[string]struct {
		free, leave       int64
		reserve           int64
		ofList, ofDelta   int
		isScratchUnusable bool
	}{
		"enough for both":        {free: metadataShare * large, ofList: 1, ofDelta: 1},
		"the list takes a share": {free: metadataShare*large - 1, ofList: 2, ofDelta: 1},
		"the command needs it":   {free: 1 << 30, leave: 1<<30 - 2*large + 1, ofList: 1, ofDelta: 2},
		"the site needs it":      {free: 1 << 30, reserve: 1<<30 - large, ofList: 2, ofDelta: 2},
		"no file can be created": {free: 1 << 30, isScratchUnusable: true, ofList: 2, ofDelta: 2},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRemote(t)
			r.setFree(c.free)
			r.reserve = c.reserve
			defer KeepIncrements(r.kept, c.leave)()
			if c.isScratchUnusable {
				require.NoError(t, os.Remove(r.scratch))
			}
			require.Equal(t, c.ofList, r.downloads(list, r.put(list, large)))
			require.Equal(t, c.ofDelta, r.downloads(delta, r.put(delta, large)))
		})
	}
}

func TestKeptFilesAreFreedWhenOthersFillTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRemote(t)
		r.reserve = 1 << 20
		var free atomic.Int64
		free.Store(1 << 30)
		defer diskspace.Simulate(func() (_, _ int64) { return 1 << 40, free.Load() }, r.scratch)()
		defer KeepIncrements(r.kept, 0)()
		content := r.put(delta, large)
		require.Equal(t, 1, r.downloads(delta, content))

		free.Store(r.reserve + large)
		time.Sleep(time.Second)
		require.Zero(t, r.downloads(delta, content))

		free.Add(-1)
		time.Sleep(time.Second)
		require.Equal(t, 2, r.downloads(delta, content))
		_, err := r.store.increments.scratch.Stat()
		require.ErrorIs(t, err, fs.ErrClosed)
	})
}

func TestAReadContinuesInTheStorageWhereTheScratchFileFails(t *testing.T) {
	for name, spoil := range map[string]func(*Store){
		"a wrong byte": func(s *Store) {
			_, err := s.metadata.scratch.WriteAt([]byte("wrong"), 2*maxPiece+7)
			require.NoError(t, err)
		},
		"forgotten": (*Store).ForgetMetadata,
		"closed":    (*Store).Close,
	} {
		r := newRemote(t)
		content := r.put(list, large)
		r.downloads(list, content)
		f := r.open(list)
		_, err := io.CopyN(io.Discard, f, 10)
		require.NoError(t, err)

		spoil(r.store)
		rest, err := io.ReadAll(f)
		require.NoError(t, err, name)
		require.Equal(t, content[10:], rest, name)
		require.Equal(t, 2, r.opens[list], name)
	}
}

func TestAClosedStoreKeepsNothing(t *testing.T) {
	r := newRemote(t)
	content := r.put(entry, 100)
	r.downloads(entry, content)
	r.store.Close()
	r.store.ForgetMetadata()
	KeepIncrements(r.kept, 0)()

	require.Equal(t, 2, r.downloads(entry, content))
	require.Equal(t, 2, r.downloads(delta, r.put(delta, 100)))
}

func TestTheWrapperPassesTheLayersOn(t *testing.T) {
	r := newRemote(t)
	wrapped := r.store.Wrap(r, "remote")
	require.Same(t, r.store, StoreOf(wrapped))
}

func TestMemoryIsBoundedForTheEntriesOfAYear(t *testing.T) {
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	s := newRemote(t).store
	content := make([]byte, testkit.Size(50, 1000))
	before := heap()

	var most int64
	var last key
	for n := range testkit.Size(2*maxFiles+1, 504_000) {
		name := fmt.Sprintf("log/00001-%010d", n)
		last = keyOf("remote", name)
		f := &newFile{shelf: s.shelfFor(name), key: last, pending: content, isAtEnd: true}
		f.MarkVerified()
		if n%maxFiles == maxFiles-1 {
			most = max(most, heap()-before)
		}
	}
	require.Less(t, most, int64(16<<20))
	_, isKept := s.metadata.find(last)
	require.True(t, isKept)
}
