package s3

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"zodbrepl/internal/fault"
)

// A transfer takes one share of the window for each shareBytes of its body, and at most maxShares.
const (
	shareBytes  = 4 << 10
	maxShares   = 4
	minWindow   = 2 * maxShares // one sends while the other waits for its answer
	firstWindow = 4 * maxShares

	// A transfer starves if it has bytes to send, and delivers fewer than fairBytes between two samples.
	sampleEvery = 2 * time.Second
	fairBytes   = 32 << 10
	// For so long afterwards, the window grows by one transfer for each windowful, where otherwise it doubles.
	caution = 20 * time.Second
)

// uplink adapts the number of concurrent uploads to the link. Too many connections on a slow link lose so many packets
// that some of them stall. The window grows with each transfer that does well, and shrinks with each one that starves.
// The time that the store takes to answer does not count: more connections are the cure for that.
type uplink struct {
	mu                     sync.Mutex
	window, used, starving int // in shares
	earned                 int // shares towards a cautious step
	starved                time.Time
	waiting                []*transfer
}

// transfer is an upload request and its retries. It is nil for one that does not wait.
type transfer struct {
	link                   *uplink
	shares                 int
	admitted               chan error
	isStarving, hasStarved bool
	hasEnded               bool
}

// carry calls send when the link has room for the bytes of a file. Only data files and blobs wait: an entry or a lease
// must not queue after them. The wait precedes the signature and the timeout of the request.
func (l *uplink) carry(ctx context.Context, name string, size int64, send func(*transfer) error) (err error) {
	if !isBulk(name) {
		return send(nil)
	}
	t := &transfer{link: l, shares: int(min(1+size/shareBytes, maxShares)), admitted: make(chan error, 1)}
	l.update(func() { l.waiting = append(l.waiting, t) })
	select {
	case err = <-t.admitted:
	case <-ctx.Done():
		l.update(func() {
			if i := slices.Index(l.waiting, t); i >= 0 {
				l.waiting = slices.Delete(l.waiting, i, i+1)
				t.admitted <- ctx.Err()
			}
		})
		err = <-t.admitted
	}
	if err != nil {
		return err
	}
	err = send(t)
	l.update(func() { t.end(err) })
	return err
}

// update makes a change, and admits the transfers that fit afterwards, in order.
func (l *uplink) update(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
	for len(l.waiting) > 0 && l.used+l.waiting[0].shares <= l.window {
		l.used += l.waiting[0].shares
		l.waiting[0].admitted <- nil
		l.waiting = l.waiting[1:]
	}
}

// grow widens a window that is in full use. One bad connection among many does not prevent that.
func (l *uplink) grow(shares int) {
	if len(l.waiting) == 0 || 8*l.starving > l.window {
		return
	}
	if l.earned += shares; l.earned >= l.window || time.Since(l.starved) > caution {
		l.window, l.earned = l.window+shares, 0
	}
}

func (t *transfer) end(err error) {
	l := t.link
	t.setStarving(false)
	t.hasEnded, l.used = true, l.used-t.shares
	if err == nil && !t.hasStarved {
		l.grow(t.shares)
	}
	if errors.Is(err, fault.Unreachable) { // otherwise each of them would wait for a timeout of its own
		for _, w := range l.waiting {
			w.admitted <- err
		}
		l.waiting = nil
	}
}

// sample takes the bytes that have reached the store since the last sample, and whether more are to be sent.
func (t *transfer) sample(delivered int64, hasMore bool) {
	l := t.link
	l.update(func() {
		if t.hasEnded {
			return
		}
		if t.setStarving(hasMore && delivered < fairBytes); t.isStarving {
			t.hasStarved, l.starved = true, time.Now()
			l.window = max(minWindow, min(l.window, l.used)-t.shares)
		} else if delivered >= 8*fairBytes {
			l.grow(t.shares)
		}
	})
}

func (t *transfer) setStarving(is bool) {
	if t.isStarving {
		t.link.starving -= t.shares
	}
	if t.isStarving = is; is {
		t.link.starving += t.shares
	}
}
