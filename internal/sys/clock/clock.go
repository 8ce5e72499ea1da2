// Package clock reads the time and waits. Every wait ends with its context.
package clock

import (
	"context"
	"fmt"
	"time"
)

type clockKey struct{}

// With returns a context in which Now asks the given clock. nil is the clock of the system.
func With(ctx context.Context, now func() time.Time) context.Context {
	return context.WithValue(ctx, clockKey{}, now)
}

// Stopped returns a clock that always shows t.
func Stopped(t time.Time) func() time.Time { return func() time.Time { return t } }

// Now returns the current time by the clock of ctx. Only tests have another one than that of the system.
func Now(ctx context.Context) time.Time {
	if now, _ := ctx.Value(clockKey{}).(func() time.Time); now != nil {
		return now()
	}
	return time.Now()
}

// Sleep waits for d. It returns the error of ctx when ctx ends first.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}

// Poll calls try, at least once, until it returns true or the limit has passed, with a pause between two calls. It
// returns an error only when ctx ends first: the caller keeps the result of the last call.
func Poll(ctx context.Context, limit, pause time.Duration, try func() (done bool)) error {
	for end := time.Now().Add(limit); !try() && time.Now().Before(end); {
		if err := Sleep(ctx, pause); err != nil {
			return err
		}
	}
	return nil
}

// Every calls do after each interval, in a goroutine, until stop is called. stop waits for a call that is running.
func Every(interval time.Duration, do func()) (stop func()) {
	done, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		tick := time.NewTicker(interval)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				do()
			case <-done:
				return
			}
		}
	}()
	return func() {
		close(done)
		<-ended
	}
}

// Within returns a context that ends after the limit, with a cause that states the limit.
func Within(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, limit, fmt.Errorf("timed out after %s", limit))
}
