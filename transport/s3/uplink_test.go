package s3

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
)

// mostAtOnce sends blobs over a simulated link that its requests share, and returns how many were under way at once
// towards the end. The link begins fast.
func mostAtOnce(t *testing.T, bytesPerSecond int64, answer time.Duration) (most int64) {
	const each, total = 5, 5 * blobsAtOnce
	synctest.Test(t, func(t *testing.T) {
		link, content := &uplink{window: firstWindow}, make([]byte, 200_000)
		var mu sync.Mutex
		var active, begun atomic.Int64
		send := func(tr *transfer) error {
			mu.Lock()
			n, rate := begun.Add(1), bytesPerSecond
			if now := active.Add(1); n > total/2 {
				most = max(most, now)
			} else if n < 20 {
				rate = 1e9
			}
			mu.Unlock()
			defer active.Add(-1)
			req, err := http.NewRequestWithContext(t.Context(), "PUT", "/", bytes.NewReader(content))
			req, stop := tr.gauged(req)
			defer stop()
			httptrace.ContextClientTrace(req.Context()).GotConn(httptrace.GotConnInfo{})
			for err == nil {
				time.Sleep(time.Second / 4)
				_, err = io.CopyN(io.Discard, req.Body, rate/4/active.Load())
			}
			time.Sleep(answer)
			return nil
		}
		var wg sync.WaitGroup
		for range blobsAtOnce {
			wg.Go(func() {
				for range each {
					assert.NoError(t, link.carry(t.Context(), "blobs/a", int64(len(content)), send))
				}
			})
		}
		wg.Wait()
		require.Zero(t, link.used+link.starving)
	})
	return most
}

func TestConcurrencyFollowsTheLinkAndNotTheDelayOfTheStore(t *testing.T) {
	require.LessOrEqual(t, mostAtOnce(t, 125_000, 0), int64(16))
	require.EqualValues(t, blobsAtOnce, mostAtOnce(t, 1e9, 10*time.Second))
}

func TestTransfersThatWaitShareAnOutageAndHoldUpNoEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link, down := &uplink{window: firstWindow}, make(chan struct{})
		var tried atomic.Int64
		send := func(*transfer) error { tried.Add(1); <-down; return fault.Unreachable }
		for range blobsAtOnce {
			go func() { assert.ErrorIs(t, link.carry(t.Context(), aFull, minPart, send), fault.Unreachable) }()
		}
		synctest.Wait()
		require.NoError(t, link.carry(t.Context(), anEntry, 1, func(*transfer) error { return nil }))
		cancelled, cancel := context.WithCancel(t.Context())
		cancel()
		require.ErrorIs(t, link.carry(cancelled, aFull, 1, send), context.Canceled)
		close(down)
		synctest.Wait()
		require.EqualValues(t, firstWindow/maxShares, tried.Load())
		require.Zero(t, link.used)
	})
}

func TestBytesInTheSendBufferAreNotDelivered(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux reports them")
	}
	unread, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer unread.Close()
	conn, err := net.Dial("tcp", unread.Addr().String())
	require.NoError(t, err)
	defer conn.Close()
	require.Zero(t, unacknowledged(conn))
	go conn.Write(make([]byte, 8<<20))
	require.Eventually(t, func() bool { return unacknowledged(conn) > 0 }, time.Minute, time.Millisecond)
}
