package filestorage

import (
	"cmp"
	"context"
	"iter"

	"zodbrepl/internal/streams"
)

// The caller uses one block while the others are read or wait. Several are read at once: copying a block out of the
// page cache takes longer than checking it.
const (
	blockSize  = 512 << 10
	blockCount = 4
)

// Feed writes the bytes from the position of c up to the commit boundary to into c, and closes it.
func (f *File) Feed(ctx context.Context, c *Checker, to int64) error {
	for b, err := range f.blocks(ctx, c.pos, to) {
		if err == nil {
			_, err = c.Write(b)
		}
		if err != nil {
			return err
		}
	}
	return c.Close()
}

// blocks iterates over the bytes from one position to another, block by block, and reads ahead. A block is valid until
// the next one. The iteration ends after the first error and leaves no goroutine.
func (f *File) blocks(ctx context.Context, from, to int64) iter.Seq2[[]byte, error] {
	type block struct {
		b   []byte
		err error
	}
	buffers := streams.Pool[[]byte]{Make: func() []byte { return make([]byte, min(blockSize, to-from)) }}
	starts := func(yield func(int64) bool) {
		for pos := from; pos < to && yield(pos); pos += blockSize {
		}
	}
	read := func(ctx context.Context, pos int64) block {
		b := buffers.Get()
		err := f.readFull(b[:min(blockSize, to-pos)], pos)
		return block{b, err}
	}
	return func(yield func([]byte, error) bool) {
		for pos, read := range streams.Ahead(ctx, starts, blockCount, read) {
			err := cmp.Or(read.err, ctx.Err())
			if !yield(read.b[:min(blockSize, to-pos)], err) || err != nil {
				return
			}
			buffers.Put(read.b)
		}
	}
}
