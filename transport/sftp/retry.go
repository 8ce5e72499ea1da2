package sftp

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/cenkalti/backoff/v5"

	"zodbrepl/internal/clock"
	"zodbrepl/transport/ssh"
)

// retry calls attempt, with its number from 0, until it succeeds or fails for a reason that another attempt would not
// change. It repeats after a LineError, after growing pauses, until nothing has progressed for patience. attempt
// stores the time in progressed whenever it has achieved something that a later attempt need not do again.
func retry(ctx context.Context, patience time.Duration, t ssh.Timing,
	attempt func(n int, progressed *atomic.Int64) error) error {
	var progressed atomic.Int64
	progressed.Store(time.Now().UnixNano())
	pauses := &backoff.ExponentialBackOff{InitialInterval: t.Pause, Multiplier: 2, MaxInterval: t.MaxPause,
		RandomizationFactor: 0.2}
	last := progressed.Load()
	for n := 0; ; n++ {
		err := attempt(n, &progressed)
		if ctx.Err() != nil && err != nil {
			return ctx.Err()
		}
		if err == nil || !isLineError(err) {
			return err
		}
		if now := progressed.Load(); now != last {
			last = now
			pauses.Reset()
		}
		pause := pauses.NextBackOff()
		if time.Since(time.Unix(0, last))+pause > patience {
			return err
		}
		if err := clock.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}

func isLineError(err error) bool {
	var line *ssh.LineError
	return errors.As(err, &line)
}
