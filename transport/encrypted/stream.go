package encrypted

import (
	"cmp"
	"errors"
	"io"
	"sync"
	"sync/atomic"
)

// chunksAhead is how far the encryption runs ahead of the upload: 2 MiB.
const chunksAhead = 32

// stream is a ciphertext that another goroutine makes while it is sent. It can be read once, in order.
type stream struct {
	full, free chan []byte
	stop       chan struct{}
	err        error // why full was closed
	rewound    atomic.Bool

	mu          sync.Mutex
	pos         int64
	chunk, rest []byte
}

func newStream(write func(io.Writer) error) *stream {
	s := &stream{full: make(chan []byte, chunksAhead), free: make(chan []byte, chunksAhead), stop: make(chan struct{})}
	for range chunksAhead {
		s.free <- nil
	}
	go func() {
		s.err = cmp.Or(write(s), io.EOF)
		close(s.full)
	}()
	return s
}

// Sequential tells an inner place to keep the bytes that it may have to send again.
func (*stream) Sequential() {}

func (s *stream) Write(b []byte) (int, error) {
	select {
	case chunk := <-s.free:
		s.full <- append(chunk[:0], b...)
		return len(b), nil
	case <-s.stop:
		return 0, io.ErrClosedPipe
	}
}

func (s *stream) ReadAt(b []byte, off int64) (n int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if off != s.pos {
		s.rewound.Store(true)
		return 0, errors.New("the encrypted stream can only be read in order")
	}
	for n < len(b) {
		if len(s.rest) == 0 {
			var ok bool
			if s.chunk, ok = <-s.full; !ok {
				return n, s.err
			}
			s.rest = s.chunk
		}
		copied := copy(b[n:], s.rest)
		n, s.pos, s.rest = n+copied, s.pos+int64(copied), s.rest[copied:]
		if len(s.rest) == 0 {
			s.free <- s.chunk
		}
	}
	return n, nil
}

// close ends the encryption, and reports whether the reader has tried to go back. It does not wait: the disk of the
// content may be unresponsive.
func (s *stream) close() (rewound bool) {
	close(s.stop)
	return s.rewound.Load()
}
