package clock

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestPollStopsAtSuccessTheLimitOrTheEndOfItsContext(t *testing.T) {
	for name, c := range map[string]struct {
		limit, context  time.Duration
		succeeds, calls int
		err             error
	}{
		"success":            {limit: time.Minute, context: time.Hour, succeeds: 3, calls: 3},
		"the limit":          {limit: 5 * time.Second, context: time.Hour, calls: 6},
		"one call, at least": {context: time.Hour, calls: 1},
		"the context": {limit: time.Minute, context: 1500 * time.Millisecond, calls: 2,
			err: context.DeadlineExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := Within(t.Context(), c.context)
				defer cancel()
				calls := 0
				require.Equal(t, c.err, Poll(ctx, c.limit, time.Second, func() bool {
					calls++
					return calls == c.succeeds
				}))
				require.Equal(t, c.calls, calls)
			})
		})
	}
}

func TestEveryCallsUntilItIsStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		stop := Every(time.Second, func() { calls++ })
		require.NoError(t, Sleep(t.Context(), 3500*time.Millisecond))
		stop()
		require.NoError(t, Sleep(t.Context(), time.Minute))
		require.Equal(t, 3, calls)
	})
}
