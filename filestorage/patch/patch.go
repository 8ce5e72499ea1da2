// Package patch describes one Data.fs by the bytes of another, its base. It knows the layout of headers, and no rule
// of packing: the caller compares the hash of the result.
//
//	file   magic     8   "zrpatch1"
//	       size      8   of the result, big-endian
//	       hash     32   the tree hash of the result
//	       steps         one gzip stream
//	step   copy, skip, insert: three uvarints, not all 0; then the bytes to insert
//
// The steps turn the relative form of the base into that of the result: see flip. The rest of the base is dropped.
//
// Memory does not depend on the input. Each step consumes base or produces result, and the result is cut off at its
// size, so time is bounded by the sizes of the three files.
//
//	stack, err := patch.NewStack(out, first, second)
//	io.Copy(stack, base)   // then stack.Next()
//	io.Copy(stack, deltas) // that continue the first result; then stack.Next()
package patch

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

const (
	// Format is the digit in Magic.
	Format = 1
	// Magic begins a patch. Neither gzip nor zstd takes it for its own.
	Magic = "zrpatch1"
	// HeaderSize is the number of bytes before the steps.
	HeaderSize = len(Magic) + 8 + 32

	// MaxSize bounds a patch, in bytes.
	MaxSize = 256 << 20
	// MaxDepth bounds the patches that rest on one another.
	MaxDepth = 64

	maxData = 1 << 48 // bytes of a Data.fs
)

// ErrMisfit is the error for a damaged patch, for another base, and for bytes that are no Data.fs.
var ErrMisfit = errors.New("the patch does not fit its base")

func misfit(why any) error { return fmt.Errorf("%w: %v", ErrMisfit, why) }

var be = binary.BigEndian

// Header describes the result of a patch.
type Header struct {
	Size int64
	Tree [32]byte
}

// Bytes returns the first HeaderSize bytes of the file.
func (h Header) Bytes() []byte {
	return append(be.AppendUint64([]byte(Magic), uint64(h.Size)), h.Tree[:]...)
}

// ReadHeader reads the beginning of a patch.
func ReadHeader(r io.Reader) (Header, error) {
	var b [HeaderSize]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return Header{}, misfit(err)
	}
	size := be.Uint64(b[len(Magic):])
	if string(b[:len(Magic)]) != Magic || size > maxData {
		return Header{}, misfit("its header is damaged")
	}
	return Header{int64(size), [32]byte(b[HeaderSize-32:])}, nil
}

// Detect reports whether a stored file is a patch, and returns a reader of all of it. A failed read fails there.
func Detect(r io.Reader) (all io.Reader, isPatch bool) {
	s := &sniffed{r: r, head: make([]byte, 0, len(Magic))}
	for s.err == nil && len(s.head) < len(Magic) {
		var n int
		n, s.err = r.Read(s.head[len(s.head):len(Magic)])
		s.head = s.head[:len(s.head)+n]
	}
	return s, string(s.head) == Magic
}

type sniffed struct {
	head []byte
	err  error
	r    io.Reader
}

func (s *sniffed) Read(p []byte) (int, error) {
	if n := copy(p, s.head); n > 0 {
		s.head = s.head[n:]
		return n, nil
	} else if s.err != nil {
		return 0, s.err
	}
	return s.r.Read(p)
}
