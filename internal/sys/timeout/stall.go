package timeout

import (
	"sync"
	"sync/atomic"
	"time"
)

// StallEvery is the time without progress after which an operation counts as stalled.
const StallEvery = 5 * time.Second

// The listeners are those of the process: a mount hangs for all who have opened it.
var (
	listeners   sync.Map // the name of a place, by a *func()
	hasListener atomic.Bool
)

// OnStall has each operation on a place call stalled after every StallEvery without progress, until stop is called.
func OnStall(where string, stalled func()) (stop func()) {
	hasListener.Store(true)
	listeners.Store(&stalled, where)
	return func() { listeners.Delete(&stalled) }
}

func (l Limit) nextStall() <-chan time.Time {
	if l.Where == nil || !hasListener.Load() {
		return nil
	}
	return time.After(StallEvery)
}

func (l Limit) reportStall() {
	for stalled, where := range listeners.Range {
		if where == l.Where.String() {
			(*stalled.(*func()))()
		}
	}
}
