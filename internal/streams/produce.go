package streams

import (
	"context"
	"io"
)

// Produce returns a reader of what write writes in a goroutine, which ends with the error of write. No goroutine is
// left when stop returns.
func Produce(ctx context.Context, write func(context.Context, io.Writer) error) (_ io.Reader, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	r, w := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		w.CloseWithError(write(ctx, w))
	}()
	return r, func() {
		cancel()
		r.Close()
		<-done
	}
}
