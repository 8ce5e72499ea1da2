package restoretest

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/repository"
	"zodbrepl/restore/node"
	"zodbrepl/restore/standby"
)

// Running is a watch that runs in a goroutine until it is stopped.
type Running struct {
	cancel context.CancelFunc
	done   chan error
	Res    standby.WatchResult // valid after End and Stop
	Log    *Records            // its log
}

// Start starts a watch of the standby, which polls every 5 ms. It is stopped at the end of the test at the latest.
func (p *Pair) Start(change ...func(*standby.WatchOptions)) *Running {
	return p.StartIn(context.Background(), change...)
}

// StartIn is Start with a context.
func (p *Pair) StartIn(ctx context.Context, change ...func(*standby.WatchOptions)) *Running {
	ctx, cancel := context.WithCancel(ctx)
	r := &Running{cancel: cancel, done: make(chan error, 1), Log: &Records{}}
	o := standby.WatchOptions{Source: p.Shipped, Data: p.Data, Interval: 5 * time.Millisecond, Log: slog.New(r.Log)}
	for _, c := range change {
		c(&o)
	}
	running := &sync.Mutex{} // no channel: the end of a test is outside its bubble of synctest
	running.Lock()
	go func() {
		defer running.Unlock()
		var err error
		r.Res, err = standby.Watch(ctx, o)
		r.done <- err
	}()
	if c, ok := p.T.(interface{ Cleanup(func()) }); ok {
		c.Cleanup(func() { // before the directories that it writes to are removed
			cancel()
			running.Lock()
		})
	}
	return r
}

// End waits for a watch that ends by itself, and returns its error.
func (r *Running) End(t require.TestingT) error {
	select {
	case err := <-r.done:
		return err
	case <-time.After(WaitLimit):
		require.Fail(t, "the watch does not end")
		return nil
	}
}

// Stop stops the watch, and returns its error.
func (r *Running) Stop(t require.TestingT) error {
	r.cancel()
	return r.End(t)
}

// Until waits until the state of the standby fulfils ok. what is for the failure.
func (p *Pair) Until(what string, ok func(node.State) bool) {
	require.Eventually(p.T, func() bool {
		st, there, err := node.ReadState(context.Background(), p.Data)
		return err == nil && there && ok(st)
	}, WaitLimit, WaitTick, what)
}

// UntilApplied waits until the increment that ends at b is applied and the standby is current.
func (p *Pair) UntilApplied(b repository.Boundary) {
	p.Until("applied "+b.Entry.Name.String(), func(st node.State) bool {
		return st.Applied.Boundary.Boundary == b.Boundary && st.Condition.Name == node.ConditionCurrent
	})
}

// Records is a log handler that keeps every record as a line: its message and its attributes.
type Records struct {
	mu    sync.Mutex
	Lines []string
}

// Enabled returns true for every level.
func (r *Records) Enabled(context.Context, slog.Level) bool { return true }

// WithAttrs returns r: attributes of a logger are not kept.
func (r *Records) WithAttrs([]slog.Attr) slog.Handler { return r }

// WithGroup returns r.
func (r *Records) WithGroup(string) slog.Handler { return r }

// Handle keeps a record.
func (r *Records) Handle(_ context.Context, rec slog.Record) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	line := rec.Message
	rec.Attrs(func(a slog.Attr) bool { line += " " + a.String(); return true })
	r.Lines = append(r.Lines, line)
	return nil
}

// Count returns the number of lines that contain part.
func (r *Records) Count(part string) (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range r.Lines {
		if strings.Contains(l, part) {
			n++
		}
	}
	return n
}

// A test waits at most WaitLimit for a condition, and checks it every WaitTick.
const (
	WaitLimit = 2 * time.Minute
	WaitTick  = 2 * time.Millisecond
)
