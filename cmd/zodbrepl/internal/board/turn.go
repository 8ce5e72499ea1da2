package board

import "time"

// turn lets one reading of a database run at a time, because each holds the listings of a repository in memory. A
// reading that takes long or hangs delays the other one only by the timeout.
type turn struct {
	taken   chan struct{}
	timeout time.Duration
}

func newTurn(timeout time.Duration) turn { return turn{make(chan struct{}, 1), timeout} }

func (t turn) take() (release func()) {
	select {
	case t.taken <- struct{}{}:
		return func() { <-t.taken }
	case <-time.After(t.timeout):
		return func() {}
	}
}
