package hook

import "context"

// Trail runs the hooks of a service, which does not wait for them. Of those that are added while one runs, only the
// last one follows.
type Trail struct {
	next  chan Spec
	ended chan struct{}
}

// Trail starts a Trail whose hooks run as by Follow. The caller must End it.
func (r *Runner) Trail(ctx context.Context) Trail {
	t := Trail{make(chan Spec, 1), make(chan struct{})}
	go func() {
		defer close(t.ended)
		for s := range t.next {
			_ = r.Follow(ctx, s) // it is logged
		}
	}()
	return t
}

// Add queues a hook and returns at once. It has one caller at a time.
func (t Trail) Add(s Spec) {
	select {
	case <-t.next:
	default:
	}
	t.next <- s
}

// End waits for the last hook.
func (t Trail) End() {
	close(t.next)
	<-t.ended
}
