package s3

import (
	"context"
	"errors"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/cenkalti/backoff/v5"

	"zodbrepl/internal/sys/clock"
)

// firstTimeout limits the retries with a store that has never answered: its name may be wrong, and a person may wait.
const firstTimeout = 10 * time.Second

// request is a request and its retries.
type request struct {
	bucket *Bucket
	action string // the permission that it needs
	name   string // of the file

	failing time.Time // since when; zero before the first failure
	pauses  backoff.ExponentialBackOff
}

func (b *Bucket) request(action, name string) *request {
	return &request{bucket: b, action: action, name: name, pauses: backoff.ExponentialBackOff{
		InitialInterval: 25 * time.Millisecond, Multiplier: 2, MaxInterval: 5 * time.Second, RandomizationFactor: 0.3}}
}

// do calls send until it succeeds, fails for good, or has failed for the timeout. The error is explained.
func (r *request) do(ctx context.Context, send func(*client) error) error {
	for {
		err := r.once(ctx, send)
		if err == nil {
			return nil
		}
		if err := r.pause(ctx, err); err != nil {
			return err
		}
	}
}

// call is do for an operation of the SDK whose answer needs no check, such as (*client).ListParts.
func call[In, Out any](ctx context.Context, r *request,
	operation func(*client, context.Context, In, ...func(*s3.Options)) (Out, error), in In) (out Out, err error) {
	err = r.do(ctx, func(c *client) (err error) { out, err = operation(c, ctx, in); return err })
	return out, err
}

// once calls send, and repeats it only after a rejection that new credentials, another region or a corrected clock may
// cure. An error of the store or the connection is a *failure.
func (r *request) once(ctx context.Context, send func(*client) error) error {
	b := r.bucket
	var renewed, moved, corrected, fellBack bool
	for ctx.Err() == nil {
		c, err := b.connect(ctx)
		if err != nil {
			return err
		}
		keys, err := b.credentialsOf(ctx, c)
		if err != nil {
			b.forget(c, "")
			return err
		}
		if err = send(c); err == nil {
			b.reached.Store(true)
			b.accepted.Store(true)
			return nil
		}
		if local, ok := errors.AsType[*contentError](err); ok {
			return local.error
		}
		f := newFailure(err, keys, c.region)
		if f.status != 0 {
			b.reached.Store(true)
		}
		if f.is(noSuchKey) {
			b.accepted.Store(true)
		}
		var tried *bool
		switch {
		case !fellBack && r.fallsBack(c, f):
			b.forget(c, "")
			tried = &fellBack
		case f.region != "" && c.guessed:
			b.forget(c, f.region)
			tried = &moved
		case f.expired() || f.badKeys():
			b.forget(c, "")
			tried = &renewed
		case f.code == skewed: // the SDK has learned the time from the answer
			tried = &corrected
		case f.wrongRegion() || f.code == badTLS || f.denied() && (r.action == mayGet || r.action == mayPut):
			b.forget(c, "") // the operator may correct the configuration while this process runs
		}
		if tried == nil || *tried {
			return f
		}
		*tried = true
	}
	return ctx.Err()
}

// pause waits before the next attempt. It returns the explained error if there is to be none.
func (r *request) pause(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	f, ok := err.(*failure)
	if !ok {
		return err
	}
	b := r.bucket
	timeout, reached := b.options.Timeout, b.reached.Load()
	if !reached {
		timeout = min(timeout, firstTimeout)
	}
	if !f.transient() && (f.code != noCredentials || !reached) {
		return r.explain(f)
	}
	if r.failing.IsZero() {
		r.failing = time.Now().Add(-min(time.Duration(f.stall), b.options.Timeout/2))
		r.pauses.Reset()
	}
	pause := r.pauses.NextBackOff()
	if time.Since(r.failing)+pause > timeout {
		return r.explain(f)
	}
	b.options.Log.Debug("a request failed; retrying", "target", b.String(), "file", r.name, "err", f)
	return clock.Sleep(ctx, pause)
}
