package monitor_test

import (
	"context"
	"encoding/json"
	"errors"
	"html"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// stopwatch is a clock that a test moves.
type stopwatch struct {
	mu sync.Mutex
	t  time.Time
}

func newStopwatch() *stopwatch { return &stopwatch{t: time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)} }

func (s *stopwatch) now() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.t
}

func (s *stopwatch) pass(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.t = s.t.Add(d)
}

// entryAt returns an increment of epoch 1.
func entryAt(number int64) *history.Record {
	return &history.Record{Entry: &history.Entry{Name: history.Name{Epoch: 1, Number: number}, Data: &history.Data{}}}
}

func TestHealthOfAWatch(t *testing.T) {
	const limit = time.Minute
	at := func(number int64) node.State {
		return node.State{Role: node.Standby,
			Applied: node.Applied{Boundary: repository.Boundary{Entry: entryAt(number).Ref()}}}
	}
	gap := fault.New(fault.Gap, "a piece is missing").Remedy("ship again")
	const one, two = 1, 2
	// current is a watch that has everything.
	current := func(h *monitor.Health, c *stopwatch) {
		h.Began(at(one))
		h.Polling()
		h.Listed(nil)
		h.Polled(at(one), nil)
	}
	for _, c := range []struct {
		name    string
		do      func(h *monitor.Health, c *stopwatch)
		reason  string
		message string
	}{
		{"the guard has not let it follow", func(*monitor.Health, *stopwatch) {}, "starting", "not begun"},
		{"it has not polled yet", func(h *monitor.Health, _ *stopwatch) { h.Began(at(one)) }, "behind",
			"not been read"},
		{"it has everything", current, "current", ""},
		{"it had everything just as long ago as is allowed", func(h *monitor.Health, c *stopwatch) {
			current(h, c)
			c.pass(limit)
		}, "current", ""},
		{"the source has not answered for too long", func(h *monitor.Health, c *stopwatch) {
			current(h, c)
			c.pass(limit + 1)
		}, "behind", "not been read"},
		{"it polled again, and there was nothing new", func(h *monitor.Health, c *stopwatch) {
			current(h, c)
			c.pass(limit)
			h.Polling()
			h.Listed(nil)
			h.Polled(at(one), nil)
			c.pass(limit)
		}, "current", ""},
		{"a poll took long: the lag counts from its beginning", func(h *monitor.Health, c *stopwatch) {
			current(h, c)
			h.Polling()
			c.pass(limit + 1)
			h.Listed(nil)
			h.Polled(at(one), nil)
		}, "behind", ""},
		{"an increment is being applied, not for long", func(h *monitor.Health, c *stopwatch) {
			current(h, c)
			c.pass(limit / 2)
			h.Polling()
			h.Listed(entryAt(two))
		}, "current", ""},
		{"an increment is being applied for too long", func(h *monitor.Health, c *stopwatch) {
			current(h, c)
			h.Polling()
			h.Listed(entryAt(two))
			c.pass(limit + 1)
		}, "behind", "entry 00001-0000000002 is still to be applied"},
		{"a gap, just seen", func(h *monitor.Health, c *stopwatch) {
			current(h, c)
			h.Polling()
			h.Listed(entryAt(two))
			h.Polled(at(one), gap)
		}, "current", ""},
		{"a gap that does not go away", func(h *monitor.Health, c *stopwatch) {
			current(h, c)
			for range 4 {
				c.pass(limit / 3)
				h.Polling()
				h.Listed(entryAt(two))
				h.Polled(at(one), gap)
			}
		}, "gap", "a piece is missing"},
		{"a gap that was there from the beginning", func(h *monitor.Health, c *stopwatch) {
			h.Began(at(one))
			h.Polling()
			h.Listed(entryAt(two))
			h.Polled(at(one), gap)
		}, "gap", "a piece is missing"},
		{"a gap that is over", func(h *monitor.Health, c *stopwatch) {
			current(h, c)
			c.pass(limit + 1)
			h.Polling()
			h.Listed(entryAt(two))
			h.Polled(at(one), gap)
			h.Polling()
			h.Listed(nil)
			h.Polled(at(two), nil)
		}, "current", ""},
		{"a source that cannot be read for too long", func(h *monitor.Health, c *stopwatch) {
			current(h, c)
			c.pass(limit + 1)
			h.Polled(at(one), node.Unreadable(errors.New("the line is cut")))
		}, "source-unreadable", "the line is cut"},
		{"it is quiet for as long as is allowed", func(h *monitor.Health, c *stopwatch) {
			h.MaxAge = time.Hour
			current(h, c)
			h.Applied(at(one), 1, 100)
			c.pass(time.Hour)
			h.Polling()
			h.Listed(nil)
			h.Polled(at(one), nil)
		}, "current", ""},
		{"it is quiet for too long", func(h *monitor.Health, c *stopwatch) {
			h.MaxAge = time.Hour
			current(h, c)
			h.Applied(at(one), 1, 100)
			c.pass(time.Hour + 1)
			h.Polling()
			h.Listed(nil)
			h.Polled(at(one), nil)
		}, "quiet", "1h0m0s"},
		{"it ends", func(h *monitor.Health, c *stopwatch) {
			current(h, c)
			h.Ended()
		}, "stopping", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			clock := newStopwatch()
			h := &monitor.Health{MaxLag: limit, Now: clock.now}
			c.do(h, clock)
			r := h.Report()
			require.Equal(t, c.reason, r.Reason, r)
			require.Equal(t, c.reason == "current", r.Healthy)
			require.Contains(t, r.Message, c.message)
			if c.reason == "gap" {
				require.Equal(t, "ship again", r.Next)
			}
		})
	}
}

func get(t *testing.T, h *monitor.Health, method, path, accept string) (code int, body string, header http.Header) {
	t.Helper()
	q := httptest.NewRequest(method, path, nil)
	q.Header.Set("Accept", accept)
	w := httptest.NewRecorder()
	h.Handler().ServeHTTP(w, q)
	return w.Code, w.Body.String(), w.Result().Header
}

func TestHealthOverHTTP(t *testing.T) {
	p := restoretest.Following(t)
	clock := newStopwatch()
	h := &monitor.Health{Now: clock.now}
	code, body, _ := get(t, h, "GET", "/healthz", "")
	require.Equal(t, 503, code)
	require.Contains(t, body, "not healthy: starting")

	w := p.Start(func(o *standby.WatchOptions) { o.Observer = h })
	require.Eventually(
		t,
		func() bool { c, _, _ := get(t, h, "GET", "/healthz", ""); return c == 200 },
		restoretest.WaitLimit,
		restoretest.WaitTick,
	)
	code, body, header := get(t, h, "GET", "/healthz?format=json", "")
	require.Equal(t, 200, code)
	require.Equal(t, "application/json", header.Get("Content-Type"))
	require.Equal(t, "no-store", header.Get("Cache-Control"))
	var r monitor.Report
	require.NoError(t, json.Unmarshal([]byte(body), &r))
	st := p.State()
	require.True(t, r.Healthy)
	require.Equal(
		t,
		[]any{
			"current",
			node.Standby,
			st.Lineage,
			st.Epoch(),
			st.Applied.Boundary,
			st.Applied.Boundary,
		},
		[]any{r.Reason, r.Role, r.Lineage, r.Epoch, r.Boundary, r.Newest},
	)
	require.Equal(t, 300.0, r.MaxLag)
	require.Zero(t, *r.Lag)

	for _, c := range []struct {
		name, method, path, accept string
		code                       int
		says                       string
	}{
		{"health as text", "GET", "/healthz", "*/*", 200, "ok: current, lag 0s (at most 5m0s)"},
		{"health, the head only", "HEAD", "/healthz", "", 200, ""},
		{"health as JSON by its header", "GET", "/healthz", "application/json", 200, `"verdict": "current"`},
		{"the role", "GET", "/role", "", 200, "standby\n"},
		{"the role as JSON", "GET", "/role", "application/json", 200, `"role": "standby"`},
		{"it is a standby", "GET", "/role?is=standby", "", 200, "standby\n"},
		{"it is no master", "GET", "/role?is=promoted", "", 503, "standby\n"},
		{"it is neither", "GET", "/role?is=master", "", 503, "standby\n"},
		{"a role that there is not", "GET", "/role?is=primary", "", 400, "unknown role"},
		{"nothing may be sent", "POST", "/healthz", "", 405, ""},
		{"the page", "GET", "/", "", 200, "<h1>All is well</h1>"},
		{"no other path", "GET", "/x", "", 404, ""},
		{"nothing below a path", "GET", "/healthz/x", "", 404, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			code, body, _ := get(t, h, c.method, c.path, c.accept)
			require.Equal(t, c.code, code, body)
			require.Contains(t, body, c.says)
		})
	}

	// An increment that is damaged.
	p.Grow(1)
	res := p.Backup()
	var good []byte
	restoretest.Change(t, p.Repo.Path(res.File), func(b []byte) []byte { good = b; return b[:len(b)-1] })
	p.Ship()
	require.Eventually(
		t,
		func() bool { return h.Report().Condition.Name == "bad-increment" },
		restoretest.WaitLimit,
		restoretest.WaitTick,
	)
	code, _, _ = get(t, h, "GET", "/healthz", "")
	require.Equal(t, 200, code, "it was current not long ago")
	clock.pass(monitor.DefaultMaxLag + time.Second)
	code, body, _ = get(t, h, "GET", "/healthz", "")
	require.Equal(t, 503, code)
	require.Contains(t, body, "not healthy: bad-increment, lag 5m1s (at most 5m0s)")
	require.Contains(t, body, "\nnext: ")
	_, page, _ := get(t, h, "GET", "/", "")
	require.Contains(t, page, "<h1>One thing to do now</h1>")
	for _, step := range strings.Split(h.Report().Next, "\n") {
		require.Contains(t, body, "\nnext: "+step+"\n")
		require.Contains(t, html.UnescapeString(page), `<p class="next">`+step+"</p>")
	}
	require.Contains(t, page, "Behind the repository, last 24 hours")
	restoretest.Change(t, p.Shipped.Path(res.File), func([]byte) []byte { return good })
	require.Eventually(t, func() bool { return h.Report().Healthy }, restoretest.WaitLimit, restoretest.WaitTick)
	require.Equal(t, res.Boundary, h.Report().Boundary)
	require.False(t, h.Report().Created.IsZero(), "when the master made it")

	require.NoError(t, w.Stop(t))
	code, body, _ = get(t, h, "GET", "/healthz", "")
	require.Equal(t, 503, code)
	require.Contains(t, body, "stopping")
}

// blocking is a source whose reads hang while the gate is locked.
type blocking struct {
	backend.Place
	gate    *sync.RWMutex
	hanging *atomic.Bool // a read has found the gate locked
}

func (b blocking) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if !b.gate.TryRLock() {
		b.hanging.Store(true)
		b.gate.RLock()
	}
	defer b.gate.RUnlock()
	return b.Place.Open(ctx, name)
}

func TestAHangingWatchMakesNoProgressAndAnIdleWatchReportsRest(t *testing.T) {
	p := restoretest.Following(t)
	h := &monitor.Health{}
	var gate sync.RWMutex
	var hanging atomic.Bool
	w := p.Start(func(o *standby.WatchOptions) {
		o.Source, o.Observer, o.Interval = blocking{p.Shipped, &gate, &hanging}, h, 100*time.Millisecond
	})
	<-h.Following()
	eventually := func(what string, ok func(steps uint64, resting bool) bool) {
		require.Eventually(t, func() bool { return ok(h.Progress()) }, restoretest.WaitLimit, 20*time.Millisecond,
			what)
	}
	eventually("between two polls", func(_ uint64, resting bool) bool { return resting })
	gate.Lock()
	p.Step(1) // the next poll hangs
	eventually("polling", func(_ uint64, resting bool) bool { return hanging.Load() && !resting })
	var before uint64
	eventually("hanging", func(now uint64, _ bool) bool {
		same := now == before
		before = now
		return same
	})
	code, _, _ := get(t, h, "GET", "/", "")
	require.Equal(t, 200, code, "the page needs no disk")
	gate.Unlock()
	eventually("at rest again", func(now uint64, resting bool) bool {
		return now > before && resting && h.Report().Position == p.G.Size()
	})
	require.NoError(t, w.Stop(t))
	p.RequireCurrent()
}
