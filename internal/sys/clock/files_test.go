package clock

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

const day = 24 * time.Hour

func TestWithoutATestClockAFileAgesByTheClockThatDatedIt(t *testing.T) {
	for _, offset := range []time.Duration{-400 * day, 0, 400 * day} {
		server := time.Now().Add(offset)
		require.Equal(t, time.Minute, FileAge(t.Context(), server.Add(-time.Minute), server))
		require.Equal(t, server, LastChange(t.Context(), server, server.Add(-900*day)), "a rename counts")
	}
}

func TestAFileAgesByATestClock(t *testing.T) {
	kernel := time.Now()
	verify := func(ctx context.Context, t *testing.T) {
		written := Now(ctx).Add(-day)
		require.Equal(t, day, FileAge(ctx, written, kernel))
		require.Equal(t, written, LastChange(ctx, kernel, written))
		require.Zero(t, FileAge(ctx, kernel, kernel), "the test has not dated this file")
	}
	synctest.Test(t, func(t *testing.T) { verify(t.Context(), t) })
	verify(With(t.Context(), Stopped(time.Date(2024, 3, 1, 10, 30, 0, 0, time.UTC))), t)
}
