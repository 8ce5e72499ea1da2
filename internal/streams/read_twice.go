package streams

import (
	"bytes"
	"io"
	"sync"

	"zodbrepl/internal/fault"
)

// piece is how many bytes are compared at a time.
const piece = 256 << 10

var pieces = sync.Pool{New: func() any { return new([piece]byte) }}

// ReadTwice returns a reader of r that returns only bytes, and an end, on which two reads agree. It is for bytes that
// have no checksum yet: the hash of a faulty read would vouch for the wrong bytes from then on.
func ReadTwice(r io.ReaderAt, name string) io.ReaderAt { return twice{r, name} }

// ReadSectionTwice returns the bytes of [ReadTwice] from start to end.
func ReadSectionTwice(r io.ReaderAt, name string, start, end int64) io.Reader {
	return io.NewSectionReader(ReadTwice(r, name), start, end-start)
}

type twice struct {
	r    io.ReaderAt
	name string
}

func (t twice) ReadAt(p []byte, off int64) (int, error) {
	n, err := t.fill(p, off)
	if err != nil {
		return 0, err
	}
	again := pieces.Get().(*[piece]byte)
	defer pieces.Put(again)
	for at := 0; at < min(n+1, len(p)); at += piece {
		to := min(at+piece, len(p))
		k, err := t.fill(again[:to-at], off+int64(at))
		if err != nil {
			return 0, err
		}
		if !bytes.Equal(p[at:min(to, n)], again[:k]) {
			return 0, fault.New(nil, "two reads of %s differ before position %d", t.name, off+int64(max(n, at+k))).
				Remedy(checkHost)
		}
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// fill reads until p is full or the file ends.
func (t twice) fill(p []byte, off int64) (n int, err error) {
	for k := 1; n < len(p) && k > 0 && err == nil; n += k {
		k, err = t.r.ReadAt(p[n:], off+int64(n))
	}
	if err == io.EOF {
		err = nil
	}
	return n, err
}
