package pickle

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
)

// The errors about input. Any other error of a Reader is that of its stream, or was passed to Fail.
var (
	ErrTruncated = errors.New("the pickle is truncated")
	ErrOpcode    = errors.New("unknown pickle opcode")
	ErrTooLong   = errors.New("the argument of a pickle opcode exceeds the limit")
)

// Reader reads opcodes and their arguments. OpStop is an opcode like any other, so one Reader reads a run of pickles.
//
// Next reads an opcode with its argument. A caller that wants to refuse an opcode or a length before more is read
// takes the steps itself: Op, then Arg, or Op, Size and Take.
//
// The first failure is final: from then on all methods return zeros, and Err and Offset do not change. So a caller
// may check Err once, after many reads.
type Reader struct {
	b   []byte // the unread input, if that is in memory
	end int64  // the offset after b
	err error

	stream *bufio.Reader // nil for input in memory, and after a failure
	buf    []byte        // the last argument from the stream
	limit  int
}

// NewReader returns a reader of b that never allocates. The arguments that it returns are parts of b.
func NewReader(b []byte) *Reader { return &Reader{b: b, end: int64(len(b))} }

// NewStreamReader returns a reader of a stream, which it reads ahead. An argument is valid until the next read, and
// one of more than limit bytes fails with ErrTooLong.
func NewStreamReader(stream io.Reader, limit int) *Reader {
	return &Reader{stream: bufio.NewReaderSize(stream, 64<<10), limit: limit}
}

// Err returns the first failure.
func (r *Reader) Err() error { return r.err }

// Offset returns how many bytes were consumed.
func (r *Reader) Offset() int64 { return r.end - int64(len(r.b)) }

// Fail ends reading with err, unless the reader has failed before.
func (r *Reader) Fail(err error) {
	if r.err == nil {
		*r = Reader{end: r.Offset(), err: err}
	}
}

// More reports whether any input is left.
func (r *Reader) More() bool {
	if r.stream == nil {
		return len(r.b) > 0
	}
	_, err := r.stream.Peek(1)
	if err != nil && err != io.EOF {
		r.Fail(err)
	}
	return err == nil
}

// Next reads an opcode and its argument. After a failure it returns 0, which is no opcode.
func (r *Reader) Next() (op byte, arg []byte) {
	if b := r.b; len(b) > 0 { // the usual case, without a call for each step
		l := layouts[b[0]]
		from, to := 1, 1+int(l.n)
		if l.kind == counted && to <= len(b) {
			from, to = to, to+int(min(Uint(b[1:to]), uint64(len(b))))
		}
		if (l.kind == fixed || l.kind == counted) && to <= len(b) {
			r.b = b[to:]
			return b[0], b[from:to:to]
		}
	}
	op = r.Op()
	if arg = r.Arg(op); r.err != nil {
		return 0, nil
	}
	return op, arg
}

// Op reads the byte of an opcode, known or not.
func (r *Reader) Op() byte {
	if b := r.Take(1); b != nil {
		return b[0]
	}
	return 0
}

// Arg reads the argument of the opcode op, without its length and its last line feed. Text is not unescaped.
func (r *Reader) Arg(op byte) []byte {
	if l := layouts[op]; l.kind == lines {
		return r.lines(int(l.n))
	}
	return r.Take(r.Size(op))
}

// Size returns the size of the argument of the opcode op, and reads it if the pickle states it. It fails with
// ErrOpcode for an unknown opcode, and for one whose argument ends with a line feed and so has no stated size.
func (r *Reader) Size(op byte) uint64 {
	switch l := layouts[op]; {
	case r.err != nil:
	case l.kind == fixed:
		return uint64(l.n)
	case l.kind == counted:
		return Uint(r.Take(uint64(l.n)))
	default:
		r.Fail(ErrOpcode)
	}
	return 0
}

// Take reads n bytes.
func (r *Reader) Take(n uint64) []byte {
	if n > uint64(len(r.b)) {
		return r.read(n)
	}
	b := r.b[:n:n]
	r.b = r.b[n:]
	return b
}

// read is Take for bytes that are not in memory.
func (r *Reader) read(n uint64) []byte {
	if r.stream == nil {
		r.failRead(io.EOF)
		return nil
	}
	if n > uint64(r.limit) {
		r.Fail(ErrTooLong)
		return nil
	}
	if uint64(cap(r.buf)) < n {
		r.buf = make([]byte, n)
	}
	got, err := io.ReadFull(r.stream, r.buf[:n])
	if r.end += int64(got); err != nil {
		r.failRead(err)
		return nil
	}
	return r.buf[:n:n]
}

// failRead fails with the error of a read. Input that ends too early counts as consumed.
func (r *Reader) failRead(err error) {
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		r.b, err = nil, ErrTruncated
	}
	r.Fail(err)
}

// lines reads n lines and returns them without the last line feed.
func (r *Reader) lines(n int) []byte {
	if r.stream != nil {
		return r.streamLines(n)
	}
	size := 0
	for range n {
		i := bytes.IndexByte(r.b[size:], '\n')
		if i < 0 {
			r.failRead(io.EOF)
			return nil
		}
		size += i + 1
	}
	return r.Take(uint64(size))[: size-1 : size-1]
}

func (r *Reader) streamLines(n int) []byte {
	for r.buf = r.buf[:0]; len(r.buf) <= r.limit; {
		c, err := r.stream.ReadByte()
		if err != nil {
			r.failRead(err)
			return nil
		}
		if r.end++; c == '\n' {
			if n--; n == 0 {
				return r.buf
			}
		}
		r.buf = append(r.buf, c)
	}
	r.Fail(ErrTooLong)
	return nil
}

// Uint returns the unsigned number in an argument of at most 8 bytes.
func Uint(arg []byte) (n uint64) {
	if len(arg) == 4 {
		return uint64(binary.LittleEndian.Uint32(arg))
	}
	for i, c := range arg {
		n |= uint64(c) << (8 * i)
	}
	return n
}

// Int returns the number in the argument, of at most 8 bytes, of OpBinInt or OpLong1, which have a sign.
func Int(arg []byte) int64 {
	unused := uint(64 - 8*len(arg))
	return int64(Uint(arg)) << unused >> unused
}
