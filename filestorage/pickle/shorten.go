package pickle

import (
	"hash/maphash"
	"io"
)

const (
	longArgument = 1 << 10 // the size above which a string is Long, in bytes
	longHead     = 128
)

// Long stands for a string that is not kept in memory.
type Long struct {
	Offset, Size int64  // of its bytes in the pickles
	Head         string // the first of them
	Sum          uint64 // to compare it with another one in this process

	standIn int64 // the offset after its None in the result of Shorten
}

// Is reports whether a value is this string. l may be nil.
func (l *Long) Is(v any) bool {
	s, _ := v.(string)
	return l != nil && int64(len(s)) == l.Size && maphash.String(seed, s) == l.Sum
}

var seed = maphash.MakeSeed()

// Shorten reads n pickles from a stream, and returns them with None in place of each long string. They have the same
// shape and persistent ids, and take little memory even if the stream is huge. Shorten fails with ErrTooLong if more
// than limit bytes remain. It reads ahead.
func Shorten(stream io.Reader, n, limit int) (short []byte, dropped []Long, err error) {
	r := NewStreamReader(stream, max(limit, longHead))
	for n > 0 && r.err == nil {
		op := r.Op()
		longer, size := r.appendOp(short, op)
		if size > 0 {
			longer = append(short, OpNone)
			long := Long{Offset: r.Offset(), Size: int64(size), standIn: int64(len(longer))}
			long.Head = string(r.Take(longHead))
			var sum maphash.Hash
			sum.SetSeed(seed)
			sum.WriteString(long.Head)
			r.copyTo(&sum, size-longHead)
			long.Sum = sum.Sum64()
			dropped = append(dropped, long)
		}
		if short = longer; op == OpStop {
			n--
		}
		if len(short) > limit {
			r.Fail(ErrTooLong)
		}
	}
	return short, dropped, r.err
}

// appendOp appends an opcode with its argument. Of a long argument it reads and appends only the size, and returns
// that. It drops a frame, whose length would be wrong in a changed pickle.
func (r *Reader) appendOp(b []byte, op byte) (_ []byte, long uint64) {
	switch layouts[op].kind {
	case lines:
		return append(append(append(b, op), r.Arg(op)...), '\n'), 0
	case counted:
		size := r.Size(op)
		b = append(b, op)
		for i := range layouts[op].n {
			b = append(b, byte(size>>(8*i)))
		}
		if size > longArgument {
			return b, size
		}
		return append(b, r.Take(size)...), 0
	}
	if arg := r.Arg(op); op != OpFrame {
		b = append(append(b, op), arg...)
	}
	return b, 0
}

// copyTo copies n bytes of a stream.
func (r *Reader) copyTo(w io.Writer, n uint64) {
	for n > 0 && r.err == nil {
		b, err := r.stream.Peek(int(min(n, uint64(r.stream.Size()))))
		if err == nil {
			_, err = w.Write(b)
		}
		_, _ = r.stream.Discard(len(b)) // they are buffered
		if r.end, n = r.end+int64(len(b)), n-uint64(len(b)); err != nil {
			r.failRead(err)
		}
	}
}
