package daemon

import (
	"context"
	"errors"
	"io/fs"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

func until(t *testing.T, what string, ok func() bool) {
	t.Helper()
	require.Eventually(t, ok, restoretest.WaitLimit, restoretest.WaitTick, what)
}

// held is a source whose listing waits.
type held struct {
	backend.Place
	reached, goOn chan struct{}
}

func (h held) List(ctx context.Context, dir string) ([]fs.DirEntry, error) {
	h.reached <- struct{}{}
	select {
	case <-h.goOn:
		return h.Place.List(ctx, dir)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func TestTheWatchdogHearsNothingOfAWatchThatHangs(t *testing.T) {
	p := restoretest.NewPair(t)
	p.Step(5)

	h := &monitor.Health{}
	n := &notifier{health: h}
	src := held{p.Repo, make(chan struct{}), make(chan struct{})}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		_, err := standby.Watch(ctx, standby.WatchOptions{Source: src, Data: p.Data, Observer: h})
		done <- err
	}()
	<-src.reached
	require.True(t, n.alive(), "it got so far")
	for range 3 {
		require.False(t, n.alive(), "it hangs in the listing")
	}
	close(src.goOn)
	go func() {
		for range src.reached {
		}
	}()
	until(t, "it goes on", n.alive)
	until(t, "it rests", func() bool { _, resting := h.Progress(); return resting })
	for range 3 {
		require.True(t, n.alive(), "it rests")
	}
	cancel()
	require.NoError(t, <-done)
}

func TestTheEndIsToldOnOneLine(t *testing.T) {
	var said []string
	n := &notifier{send: func(s string) { said = append(said, s) }}
	n.end(errors.Join(fault.New(fault.Gap, "one"), errors.New("two")))
	require.Equal(t, []string{"STOPPING=1\nSTATUS=one; two"}, said)
}
