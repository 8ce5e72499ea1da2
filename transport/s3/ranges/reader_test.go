package ranges

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	mib     = 1 << 20
	latency = 30 * time.Millisecond
)

var content = sync.OnceValue(func() []byte {
	b := make([]byte, 41*mib+7)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
})

// remote is a Stream in simulated time, of which each connection has the same rate.
type remote struct {
	size    int64
	rate    int64 // bytes a second
	latency time.Duration
	failsAt int64 // if positive, the range with this byte breaks off before it

	stream *connection

	mu         sync.Mutex
	requests   int
	open       int   // ranges
	sending    int   // those of them with bytes left; the next request may begin before the others are closed
	mostAtOnce int   // the highest value of sending
	requested  int64 // the end of the last range
	resumed    []int64
}

func newRemote() *remote {
	return &remote{size: int64(len(content())), rate: 10 * mib, latency: latency}
}

func (r *remote) reader(ctx context.Context) io.ReadCloser {
	r.stream = &connection{ctx: ctx, rate: r.rate, unread: content()[:r.size]}
	return NewReader(ctx, r, r.size, r.latency)
}

func (r *remote) Read(p []byte) (int, error) { return r.stream.Read(p) }
func (r *remote) Close() error               { return nil }
func (r *remote) Suspend()                   { r.stream.unread = nil }

func (r *remote) ResumeAt(at int64, _ time.Time) {
	r.stream.unread = content()[at:r.size]
	r.resumed = append(r.resumed, at)
}

func (r *remote) OpenRange(ctx context.Context, at, end int64) (io.ReadCloser, error) {
	r.mu.Lock()
	r.requests++
	r.open++
	r.sending++
	r.mostAtOnce = max(r.mostAtOnce, r.sending)
	r.requested = max(r.requested, end)
	r.mu.Unlock()

	if at <= r.failsAt && r.failsAt < end {
		end = r.failsAt
	}
	select {
	case <-ctx.Done():
	case <-time.After(r.latency):
	}
	return &connection{ctx: ctx, rate: r.rate, unread: content()[at:end], of: r}, nil
}

type connection struct {
	ctx    context.Context
	rate   int64
	unread []byte
	of     *remote
}

func (c *connection) Read(p []byte) (int, error) {
	if len(c.unread) == 0 {
		return 0, errors.Join(c.ctx.Err(), io.EOF)
	}
	n := min(len(p), len(c.unread), 100_000)
	select {
	case <-c.ctx.Done():
		return 0, c.ctx.Err()
	case <-time.After(time.Duration(int64(n) * int64(time.Second) / c.rate)):
	}
	copy(p, c.unread[:n])
	c.unread = c.unread[n:]
	if c.of != nil && len(c.unread) == 0 {
		c.of.mu.Lock()
		defer c.of.mu.Unlock()
		c.of.sending--
	}
	return n, nil
}

func (c *connection) Close() error {
	c.of.mu.Lock()
	defer c.of.mu.Unlock()
	c.of.open--
	return nil
}

// mustRead reads the bytes from at to before end.
func mustRead(t *testing.T, r io.Reader, at, end int64) {
	t.Helper()
	piece := make([]byte, 70_000)
	for at < end {
		n, err := r.Read(piece[:min(int64(len(piece)), end-at)])
		require.NoError(t, err)
		require.True(t, bytes.Equal(content()[at:at+int64(n)], piece[:n]), "other bytes at %d", at)
		at += int64(n)
	}
}

func mustReadAll(t *testing.T, r *remote) {
	t.Helper()
	reader := r.reader(t.Context())
	defer reader.Close()
	mustRead(t, reader, 0, r.size)
	_, err := reader.Read(make([]byte, 1))
	require.ErrorIs(t, err, io.EOF)
}

func TestALargeFileArrivesInParallelRanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRemote()
		mustReadAll(t, r)
		require.Equal(t, 37, r.requests, "one for each MiB after the first 5")
		require.GreaterOrEqual(t, r.mostAtOnce, 6)
		require.LessOrEqual(t, r.mostAtOnce, rangesAtOnce)
		require.Empty(t, r.resumed)
	})
}

func TestRangesFillAGigabitLinkAt30Milliseconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const link = 125_000_000
		r := newRemote()
		r.rate = link / 3
		reader := r.reader(t.Context())
		defer reader.Close()
		mustRead(t, reader, 0, 17*mib)

		began := time.Now() // of the simulation
		mustRead(t, reader, 17*mib, 41*mib)
		require.Greater(t, 24*mib/time.Since(began).Seconds(), float64(link))
	})
}

func TestAFileStaysOneStreamWhereRangesWouldNotHelp(t *testing.T) {
	for name, change := range map[string]func(*remote){
		"a small file":                      func(r *remote) { r.size = 12*mib - 1 },
		"a slow link":                       func(r *remote) { r.rate = 200 << 10 },
		"a stream that nobody waits for":    func(r *remote) { r.rate, r.latency = 400*mib, time.Millisecond },
		"a fast stream with a slow request": func(r *remote) { r.rate, r.latency = 100*mib, 200*time.Millisecond },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRemote()
				change(r)
				mustReadAll(t, r)
				require.Zero(t, r.requests)
			})
		})
	}
}

func TestAConsumerThatStopsHasLittleRequestedAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRemote()
		reader := r.reader(t.Context())
		defer reader.Close()

		mustRead(t, reader, 0, 4*mib-1)
		time.Sleep(time.Hour)
		synctest.Wait()
		require.Zero(t, r.requests)

		mustRead(t, reader, 4*mib-1, 22*mib)
		time.Sleep(time.Hour)
		synctest.Wait()
		require.Greater(t, r.requested, int64(26*mib))
		require.LessOrEqual(t, r.requested, int64(22*mib+windowBytes))
		require.Zero(t, r.open, "a connection waits for the consumer")

		mustRead(t, reader, 22*mib, r.size)
	})
}

func TestAfterARangeHasFailedTheStreamContinues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRemote()
		r.failsAt = 15 * mib
		mustReadAll(t, r)
		require.Len(t, r.resumed, 1)
		require.Less(t, r.requested, int64(15*mib+windowBytes), "ranges were requested again")
	})
}

func TestOneFileAtATimeHasRanges(t *testing.T) {
	for name, end := range map[string]func(t *testing.T, first io.ReadCloser, cancel func()){
		"until it is closed":     func(_ *testing.T, first io.ReadCloser, _ func()) { first.Close() },
		"until its context ends": func(_ *testing.T, _ io.ReadCloser, cancel func()) { cancel() },
		"until it is read": func(t *testing.T, first io.ReadCloser, _ func()) {
			mustRead(t, first, 8*mib, 20*mib)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				a := newRemote()
				a.size = 20 * mib
				first := a.reader(ctx)
				mustRead(t, first, 0, 8*mib)

				b := newRemote()
				second := b.reader(t.Context())
				defer second.Close()
				mustRead(t, second, 0, 10*mib)
				require.Zero(t, b.requests)

				end(t, first, cancel)
				mustRead(t, second, 10*mib, b.size)
				require.NotZero(t, b.requests)
			})
		})
	}
}

func TestCloseEndsAReadThatWaitsForARange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		r := newRemote()
		reader := r.reader(ctx)
		time.AfterFunc(time.Second, func() {
			cancel() // as the Close of a real stream does
			reader.Close()
		})

		_, err := io.Copy(io.Discard, reader)
		require.ErrorIs(t, err, context.Canceled)
		require.NotZero(t, r.requests)
		require.Zero(t, r.open)
	})
}
