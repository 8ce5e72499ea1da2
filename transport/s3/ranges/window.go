package ranges

import (
	"context"
	"io"
	"sync"
	"sync/atomic"

	"zodbrepl/internal/streams"
)

const (
	rangeBytes   = 1 << 20
	rangesAtOnce = 8
	windowBytes  = rangesAtOnce * rangeBytes

	// stepBytes are consumed between two requests. So the ranges begin and end at different times, and the link is
	// never idle while all of them wait for their answers.
	stepBytes = rangeBytes / 2
)

var (
	// windowIsOpen is true while a file of this process has a window.
	windowIsOpen atomic.Bool

	buffers = streams.Pool[[]byte]{Make: func() []byte { return make([]byte, rangeBytes) }}
)

// window is the ranges of a file that are requested and not yet consumed. Each has its whole buffer from the start, so
// no connection waits for the consumer.
type window struct {
	ctx     context.Context // ends when a range fails
	cancel  context.CancelFunc
	stream  Stream
	fetches sync.WaitGroup

	start     int64 // of the first range
	next      int64 // the first byte that is not requested
	size      int64 // of the file
	nextStep  int64 // the consumer's offset from which another range may be requested
	requested []*part
}

// part is one range.
type part struct {
	content  []byte
	arrived  atomic.Int64  // bytes of content
	changed  chan struct{} // signals that more have arrived; closed when no more will
	consumed int
}

// openWindow returns a window for the bytes from start on, or nil if another file has one.
func openWindow(ctx context.Context, stream Stream, start, size int64) *window {
	if !windowIsOpen.CompareAndSwap(false, true) {
		return nil
	}

	w := &window{stream: stream, start: start, next: start, size: size}
	w.ctx, w.cancel = context.WithCancel(ctx)
	return w
}

// advance requests another range, if the consumer's offset and the memory allow it.
func (w *window) advance(consumed int64) {
	isDue := consumed >= w.nextStep || len(w.requested) == 0
	if !isDue || len(w.requested) == rangesAtOnce || w.next == w.size || w.ctx.Err() != nil {
		return
	}

	at := w.next
	p := &part{content: buffers.Get()[:min(rangeBytes, w.size-at)], changed: make(chan struct{}, 1)}
	w.requested = append(w.requested, p)
	w.next += int64(len(p.content))
	w.nextStep = consumed + stepBytes

	w.fetches.Go(func() {
		defer close(p.changed)
		if err := w.fetch(p, at); err != nil {
			w.cancel() // the stream takes over, and reports the error if it lasts
		}
	})
}

func (w *window) fetch(p *part, at int64) error {
	body, err := w.stream.OpenRange(w.ctx, at, at+int64(len(p.content)))
	if err != nil {
		return err
	}
	defer body.Close()

	for rest := p.content; len(rest) > 0; {
		n, err := io.ReadAtLeast(body, rest, 1)
		if err != nil {
			return err
		}
		rest = rest[n:]

		p.arrived.Add(int64(n))
		select {
		case p.changed <- struct{}{}:
		default:
		}
	}
	return nil
}

// read waits for the next bytes. It returns false if they will not come, because a range has failed.
func (w *window) read(into []byte) (n int, ok bool) {
	if len(w.requested) == 0 {
		return 0, false
	}

	p := w.requested[0]
	for isOpen := true; int(p.arrived.Load()) == p.consumed; _, isOpen = <-p.changed {
		if !isOpen {
			return 0, false
		}
	}
	n = copy(into, p.content[p.consumed:p.arrived.Load()])
	p.consumed += n

	if p.consumed == len(p.content) {
		buffers.Put(p.content[:rangeBytes])
		w.requested = w.requested[1:]
	}
	return n, true
}

// close ends the requests, and lets another file open a window.
func (w *window) close() {
	w.cancel()
	w.fetches.Wait()

	for _, p := range w.requested {
		buffers.Put(p.content[:rangeBytes])
	}
	windowIsOpen.Store(false)
}
