package timeout

import (
	"context"
	"sync/atomic"
)

// Wary is for calls into a file system that may hang. A call that is abandoned keeps a thread in the kernel, so no
// other one is made before it has ended. The zero value is ready for use.
type Wary struct {
	overdue atomic.Pointer[call]
}

type call struct {
	err   error
	ended atomic.Bool
}

// Do is the function Do, but returns the error of an abandoned call again while that has not ended.
func (w *Wary) Do(ctx context.Context, l Limit, do func() error) error {
	if last := w.overdue.Load(); last != nil && !last.ended.Load() {
		return last.err
	}
	c := &call{}
	c.err = Do(ctx, l, func() error {
		defer c.ended.Store(true)
		return do()
	})
	if c.err != nil && !c.ended.Load() {
		w.overdue.Store(c)
	}
	return c.err
}
