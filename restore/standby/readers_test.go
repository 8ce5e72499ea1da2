package standby_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
	"zodbrepl/restore/zeo"
)

// readers notes what they are shown.
type readers struct {
	zeo.Storage
	data   string
	undone atomic.Int32

	mu    sync.Mutex
	files int
	end   int64
	held  bool // the lock of Data.fs, when they were ended
}

func (r *readers) Show(ctx context.Context, data, blobs string, index *filestorage.Index, end int64) error {
	err := r.Storage.Show(ctx, data, blobs, index, end)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.files, r.end = r.files+1, end
	return err
}

func (r *readers) Undo() {
	r.Storage.Undo()
	r.undone.Add(1)
}

func (r *readers) Extend(ctx context.Context, to int64) error {
	err := r.Storage.Extend(ctx, to)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.end = to
	return err
}

func (r *readers) End() {
	lock, err := filestorage.AcquireLock(r.data)
	if r.held = err != nil; !r.held {
		_ = lock.Release()
	}
}

func TestReadersSeeWhatIsAppliedAndEndBeforeTheLockIsFree(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		p := restoretest.Following(t)
		o := p.Options()
		r := &readers{data: p.Data}
		o.Once, o.Interval, o.Readers = false, 5*time.Millisecond, r
		ended := make(chan error, 1)
		go func() {
			_, err := standby.Watch(context.Background(), o)
			ended <- err
		}()
		see := func(files int, what string) {
			t.Helper()
			require.Eventually(t, func() bool {
				r.mu.Lock()
				defer r.mu.Unlock()
				return r.files == files && r.end == p.G.Size()
			}, time.Minute, time.Millisecond, what)
		}
		see(1, "what is there")
		p.Step(2)
		see(1, "an increment")
		j := p.Journal()
		j.Commit(1)
		see(1, "a frame")
		require.NoError(t, p.G.Pack(p.G.LastTID()))
		p.Step(1)
		see(2, "a full")
		p.Step(1)
		see(2, "an increment after it")
		good := restoretest.Read(t, p.G.Path())
		p.Step(1)
		see(2, "what is to be undone")
		require.Zero(t, r.undone.Load())
		restoretest.PutBack(p, good)
		p.Step(1, restoretest.Replaced)
		see(3, "a rollback")
		require.EqualValues(t, 1, r.undone.Load())
		_, err := p.Promote()
		require.NoError(t, err)
		require.NoError(t, <-ended)
		require.True(t, r.held)
		p.RequireFreshIndex()
	})
}
