package clock

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

const day = 24 * time.Hour

func TestWithoutATestClockAFileAgesByTheClockThatDatedIt(t *testing.T) {
	t.Setenv("ZODBREPL_NOW", "")
	for _, offset := range []time.Duration{-400 * day, 0, 400 * day} {
		server := time.Now().Add(offset)
		require.Equal(t, time.Minute, FileAge(server.Add(-time.Minute), server))
		require.Equal(t, server, LastChange(server, server.Add(-900*day)), "a rename counts")
	}
}

func TestAFileAgesByATestClock(t *testing.T) {
	kernel := time.Now()
	verify := func(t *testing.T) {
		now, err := Now()
		require.NoError(t, err)
		written := now.Add(-day)

		require.Equal(t, day, FileAge(written, kernel))
		require.Equal(t, written, LastChange(kernel, written))
		require.Zero(t, FileAge(kernel, kernel), "the test has not dated this file")
	}

	t.Setenv("ZODBREPL_NOW", "")
	synctest.Test(t, verify)

	t.Setenv("ZODBREPL_NOW", "2024-03-01T10:30:00Z")
	verify(t)
}
