package pickle

import "io"

// longArgument is the size above which Shorten drops a string or a number, in bytes.
const longArgument = 1 << 10

// Shorten reads n pickles from a stream, and returns them with None in place of each long string. They have the same
// shape and persistent ids, and take little memory even if the stream is huge. Shorten fails with ErrTooLong if more
// than limit bytes remain. It reads ahead.
func Shorten(stream io.Reader, n, limit int) (short []byte, err error) {
	r := NewStreamReader(stream, limit)
	for n > 0 && r.err == nil {
		switch op := r.Op(); layouts[op].kind {
		case lines:
			short = append(append(append(short, op), r.Arg(op)...), '\n')
		case counted:
			size := r.Size(op)
			if size > longArgument {
				r.skip(size)
				short = append(short, OpNone)
				break
			}
			short = append(short, op)
			for i := range layouts[op].n {
				short = append(short, byte(size>>(8*i)))
			}
			short = append(short, r.Take(size)...)
		default:
			if arg := r.Arg(op); op != OpFrame { // its length would be wrong
				short = append(append(short, op), arg...)
			}
			if op == OpStop {
				n--
			}
		}
		if len(short) > limit {
			r.Fail(ErrTooLong)
		}
	}
	return short, r.err
}

// skip drops n bytes of a stream.
func (r *Reader) skip(n uint64) {
	for n > 0 && r.err == nil {
		got, err := r.stream.Discard(int(min(n, 1<<30)))
		if r.end, n = r.end+int64(got), n-uint64(got); err != nil {
			r.failRead(err)
		}
	}
}
