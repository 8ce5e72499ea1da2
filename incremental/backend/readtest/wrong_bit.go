package readtest

import "sync/atomic"

// Source is a file that is read at any position.
type Source interface {
	ReadAt(p []byte, off int64) (int, error)
	Size() (int64, error)
}

// EachWrongBit calls run once for each read that it makes of a file. That read returns a wrong bit in its middle, and
// no error. The last call has no such read.
func EachWrongBit(file Source, run func(Source)) {
	w := &wrongBit{Source: file}
	for nth := int64(1); w.left.Load() <= 0; nth++ {
		w.left.Store(nth)
		run(w)
	}
}

type wrongBit struct {
	Source
	left atomic.Int64
}

func (w *wrongBit) ReadAt(p []byte, off int64) (int, error) {
	n, err := w.Source.ReadAt(p, off)
	if w.left.Add(-1) == 0 && n > 0 {
		p[n/2] ^= 1
	}
	return n, err
}
