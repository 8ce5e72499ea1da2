package repository

import (
	"crypto/sha256"
	"io"

	"zodbrepl/incremental/history"
)

// EndHashSpan is the number of raw bytes before a position that its end hash covers; near the start of a file it
// covers all bytes. Two files with the same end hash at the same position have, short of malice, the same history
// before it.
const EndHashSpan = 64 << 10

// HashEnd returns the end hash at a position of the raw bytes in r: the SHA-256 of EndHashSpan bytes that end there,
// or of all when there are fewer. It returns io.ErrUnexpectedEOF when r ends before position.
func HashEnd(r io.ReaderAt, position int64) (history.Hash, error) {
	var h EndHasher
	if err := h.Seed(r, position); err != nil {
		return history.Hash{}, err
	}
	return h.EndHash(), nil
}

// EndHasher computes the end hash of a stream. It keeps the last EndHashSpan bytes that were written to it, and up to
// as many before them: so small writes seldom move what is kept.
type EndHasher struct{ buf []byte }

// Seed replaces what was written by the bytes in r before position. It returns io.ErrUnexpectedEOF when r ends before
// position.
func (h *EndHasher) Seed(r io.ReaderAt, position int64) error {
	n := min(position, EndHashSpan)
	h.buf = make([]byte, n)
	_, err := io.ReadFull(io.NewSectionReader(r, position-n, n), h.buf)
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return err
}

// Reset begins an empty stream, and keeps the memory.
func (h *EndHasher) Reset() { h.buf = h.buf[:0] }

// Write adds p to the stream. It never fails.
func (h *EndHasher) Write(p []byte) (int, error) {
	keep := p[max(0, len(p)-EndHashSpan):]
	if len(h.buf)+len(keep) > 2*EndHashSpan {
		h.buf = append(h.buf[:0], h.Tail()...)
	}
	h.buf = append(h.buf, keep...)
	return len(p), nil
}

// EndHash returns the end hash at the end of the stream. The stream must have begun at the start of the file, or at
// least EndHashSpan bytes before its end.
func (h *EndHasher) EndHash() history.Hash { return sha256.Sum256(h.Tail()) }

// Tail returns the bytes that the end hash covers. They are valid until h changes.
func (h *EndHasher) Tail() []byte { return h.buf[max(0, len(h.buf)-EndHashSpan):] }
