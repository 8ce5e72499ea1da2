package retention

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
)

var noLog = slog.New(slog.DiscardHandler)

// stoppedAt returns a context whose clock shows an RFC 3339 time.
func stoppedAt(t *testing.T, text string) context.Context {
	now, err := time.Parse(time.RFC3339, text)
	require.NoError(t, err)
	return clock.With(t.Context(), clock.Stopped(now))
}

// prunes reports whether Daily calls its function for a place.
func prunes(ctx context.Context, t *testing.T, repo backend.Dir, place string) (called bool) {
	t.Helper()
	require.NoError(t, OncePerDay(ctx, repo, place, noLog, func() error {
		called = true
		return nil
	}))
	return called
}

func TestEachPlaceIsPrunedOnceInALocalDay(t *testing.T) {
	repo := backend.Dir(t.TempDir())
	for _, c := range []struct {
		now, place string
		want       bool
	}{
		{"2026-03-01T00:30:00+02:00", "a", true},
		{"2026-03-01T00:31:00+02:00", "b", true},
		{"2026-03-01T23:59:00+02:00", "a", false}, // another day in UTC
		{"2026-03-02T00:01:00+02:00", "a", true},
		{"2026-03-02T00:02:00+02:00", "a", false},
		{"2026-03-02T00:02:00+02:00", "b", true},
	} {
		require.Equal(t, c.want, prunes(stoppedAt(t, c.now), t, repo, c.place), "%s at %s", c.place, c.now)
	}
}

func TestWhichDailyPruneIsRepeated(t *testing.T) {
	noon := stoppedAt(t, "2026-03-01T12:00:00Z")
	for _, c := range []struct {
		name              string
		err               error
		stopped, repeated bool
	}{
		{name: "not one that found damage", err: fault.Corrupt},
		{name: "not one that took too long", err: context.DeadlineExceeded},
		{name: "one of a busy place", err: fault.Busy, repeated: true},
		{name: "one of an unreachable place", err: fault.Unreachable, repeated: true},
		{name: "one that was interrupted", err: context.Canceled, stopped: true, repeated: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			repo := backend.Dir(t.TempDir())
			ctx, stop := context.WithCancel(noon)
			defer stop()
			require.ErrorIs(t, OncePerDay(ctx, repo, "a", noLog, func() error {
				if c.stopped {
					stop()
				}
				return c.err
			}), c.err)
			require.Equal(t, c.repeated, prunes(noon, t, repo, "a"))
		})
	}
}

func TestOneDailyPruneRunsAtATime(t *testing.T) {
	noon := stoppedAt(t, "2026-03-01T12:00:00Z")
	repo := backend.Dir(t.TempDir())
	require.True(t, prunes(noon, t, repo, "done"))
	require.NoError(t, OncePerDay(noon, repo, "a", noLog, func() error {
		require.ErrorIs(t, OncePerDay(noon, repo, "b", noLog, func() error { return nil }), fault.Busy)
		require.False(t, prunes(noon, t, repo, "done"), "it needs no lock")
		return nil
	}))
	require.True(t, prunes(noon, t, repo, "b"))
}
