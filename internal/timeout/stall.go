package timeout

import (
	"context"
	"time"
)

// StallEvery is the time without progress after which an operation counts as stalled.
const StallEvery = 5 * time.Second

type stallKey struct{}

// OnStall returns a context whose operations call stalled after each StallEvery without progress.
func OnStall(ctx context.Context, stalled func()) context.Context {
	return context.WithValue(ctx, stallKey{}, stalled)
}

// stalls returns the function of OnStall, and when to call it; nil: never.
func stalls(ctx context.Context) (stalled func(), tick <-chan time.Time) {
	if stalled, _ = ctx.Value(stallKey{}).(func()); stalled != nil {
		tick = time.After(StallEvery)
	}
	return stalled, tick
}
