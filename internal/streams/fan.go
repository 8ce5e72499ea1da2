package streams

import (
	"cmp"
	"io"
	"sync"
	"sync/atomic"
)

const slabSize = 1 << 20

// slab is a run of bytes that several writers work on at once.
type slab struct {
	bytes []byte
	users atomic.Int32
}

// FanOut reads in to its end and hands the bytes to each of the writers, in order and without a copy. Each writer
// runs in a goroutine of its own, and the slowest sets the pace: any of them may fall that many slabs of 1 MiB
// behind the reader. No goroutine is left when FanOut returns; a stream of less than one slab needs none. The error is
// that of the first, in the order of the arguments, of the writers that failed, or else the reader's.
func FanOut(in io.Reader, slabs int, writers ...io.Writer) (n int64, err error) {
	s := &slab{bytes: slabBuffers.Get()}
	if s.bytes, err = fill(in, s.bytes[:0]); err != nil {
		defer slabBuffers.Put(s.bytes)
		for _, w := range writers {
			if _, failure := w.Write(s.bytes); failure != nil {
				return int64(len(s.bytes)), failure
			}
		}
		return int64(len(s.bytes)), unlessEOF(err)
	}
	free := make(chan *slab, slabs)
	for range slabs - 1 {
		free <- &slab{}
	}
	var failed atomic.Bool
	errs := make([]error, len(writers))
	queues := make([]chan *slab, len(writers))
	var working sync.WaitGroup
	for i, w := range writers {
		queue := make(chan *slab, slabs)
		queues[i] = queue
		working.Go(func() {
			for s := range queue {
				if errs[i] == nil {
					if _, errs[i] = w.Write(s.bytes); errs[i] != nil {
						failed.Store(true)
					}
				}
				if s.users.Add(-1) == 0 {
					free <- s
				}
			}
		})
	}
	for {
		n += int64(len(s.bytes))
		s.users.Store(int32(len(queues)))
		for _, queue := range queues {
			queue <- s
		}
		if err != nil || failed.Load() {
			break
		}
		if s = <-free; s.bytes == nil {
			s.bytes = slabBuffers.Get()
		}
		s.bytes, err = fill(in, s.bytes[:0])
	}
	for _, queue := range queues {
		close(queue)
	}
	working.Wait()
	close(free)
	for s := range free {
		if s.bytes != nil {
			slabBuffers.Put(s.bytes)
		}
	}
	return n, cmp.Or(cmp.Or(errs...), unlessEOF(err))
}

func unlessEOF(err error) error {
	if err == io.EOF {
		return nil
	}
	return err
}

// fill reads until b is full, or in at its end or broken.
func fill(in io.Reader, b []byte) (_ []byte, err error) {
	for err == nil && len(b) < cap(b) {
		var k int
		k, err = in.Read(b[len(b):cap(b)])
		b = b[:len(b)+k]
	}
	return b, err
}

var slabBuffers = Pool[[]byte]{Make: func() []byte { return make([]byte, slabSize) }}
