package pickle

import (
	"io"
)

// Cut copies n pickles with None in place of some persistent ids. It puts the opcodes last before the end of the last
// pickle. The memo keeps all its values, because an id is still built, and then dropped.
func Cut(w io.Writer, stream io.Reader, n int, isCut func(Persistent) bool, last string) error {
	r, id := NewStreamReader(stream, 1<<24), Persistent(0)
	var b []byte
	for n > 0 && r.err == nil {
		var long uint64
		op := r.Op()
		switch b, long = r.appendOp(b[:0], op); op {
		case OpBinPersID:
			if isCut(id) {
				b = append(b[:0], OpPop, OpNone)
			}
			id++
		case OpStop:
			if n--; n == 0 {
				b = append([]byte(last), OpStop)
			}
		}
		if _, err := w.Write(b); err != nil {
			return err
		}
		r.copyTo(w, long)
	}
	return r.err
}
