package streams

import (
	"errors"
	"io"
)

// ToEnd returns a writer that passes a stream to w until that fails with ErrEnough, and then discards the rest. A copy
// that verifies its source at the end thus gets there.
func ToEnd(w io.Writer) io.Writer { return &toEnd{w} }

type toEnd struct{ w io.Writer }

func (t *toEnd) Write(p []byte) (int, error) {
	n, err := t.w.Write(p)
	if errors.Is(err, ErrEnough) {
		t.w = io.Discard
		return len(p), nil
	}
	return n, err
}
