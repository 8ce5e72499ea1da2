package sftp

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/cenkalti/backoff/v5"

	"zodbrepl/internal/sys/clock"
	"zodbrepl/transport/ssh"
)

// retryFor runs op on a connection, with the number of the attempt from 0, until it succeeds or fails for a reason
// that another attempt would not change. It repeats after a LineError, after growing pauses, until nothing has
// progressed for patience. op stores the time in progressed whenever it has achieved something that a later attempt
// need not do again.
func (t *Target) retryFor(ctx context.Context, patience time.Duration,
	op func(s *session, n int, progressed *atomic.Int64) error) error {
	var progressed atomic.Int64
	progressed.Store(time.Now().UnixNano())
	pauses := &backoff.ExponentialBackOff{InitialInterval: t.options.Timing.Pause, Multiplier: 2,
		MaxInterval: t.options.Timing.MaxPause, RandomizationFactor: 0.2}
	last := progressed.Load()
	for n := 0; ; n++ {
		s, err := t.session(ctx)
		if err == nil {
			err = op(s, n, &progressed)
		}
		if ctx.Err() != nil && err != nil {
			return ctx.Err()
		}
		line, broke := errors.AsType[*ssh.LineError](err)
		if !broke {
			return err
		}
		t.options.Log.Info("the connection failed", "target", t.String(), "err", line.Err)
		if s != nil {
			s.kill(err)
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

func isLineError(err error) bool { return errors.As(err, new(*ssh.LineError)) }
