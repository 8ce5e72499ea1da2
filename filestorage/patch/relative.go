package patch

import (
	"bufio"
	"io"
)

// The sizes of the fixed parts of a Data.fs, which filestorage/header.go draws.
const (
	magicSize   = 4
	txnSize     = 23
	recordSize  = 42
	pointerSize = 8 // a back pointer, and the length that ends a transaction
)

// lengthOf returns the length of a transaction up to the end of its records.
func lengthOf(txn []byte) uint64 { return min(be.Uint64(txn[8:]), maxData) }

// metaSize returns the length of a transaction's user, description and extension.
func metaSize(txn []byte) uint64 {
	return uint64(be.Uint16(txn[17:])) + uint64(be.Uint16(txn[19:])) + uint64(be.Uint16(txn[21:]))
}

func bodySize(record []byte) uint64 {
	if n := be.Uint64(record[34:]); n != 0 {
		return min(n, maxData)
	}
	return pointerSize
}

// flip turns prev and tloc of a record into distances from its transaction, and back: it is its own inverse. In this
// relative form, a transaction that has only moved keeps its bytes.
func flip(record []byte, txn uint64) {
	if prev := be.Uint64(record[16:]); prev != 0 && prev != txn {
		be.PutUint64(record[16:], txn-prev)
	}
	be.PutUint64(record[24:], txn-be.Uint64(record[24:]))
}

// flipper converts whole transactions to their relative form, or back.
type flipper struct {
	w        *bufio.Writer
	pos, txn uint64
	end      uint64 // of the records of txn; 0 between transactions
	pass     uint64 // bytes before the next header
	head     []byte // the part of a header that has arrived
}

func newFlipper(w io.Writer) *flipper {
	return &flipper{w: bufio.NewWriterSize(w, 256<<10), pass: magicSize}
}

func (f *flipper) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		k, size := int(min(f.pass, uint64(len(p)-n))), recordSize
		if f.end == 0 {
			size = txnSize
		}
		if k > 0 {
			_, err = f.w.Write(p[n : n+k])
			f.pass -= uint64(k)
		} else {
			k = min(size-len(f.head), len(p)-n)
			f.head = append(f.head, p[n:n+k]...)
		}
		if n, f.pos = n+k, f.pos+uint64(k); len(f.head) == size {
			err = f.header()
		}
	}
	return n, err
}

func (f *flipper) header() error {
	h := f.head
	if f.head = h[:0]; f.end == 0 {
		f.txn = f.pos - txnSize
		f.end, f.pass = f.txn+lengthOf(h), metaSize(h)
	} else {
		flip(h, f.txn)
		f.pass = bodySize(h)
	}
	if f.pos+f.pass > f.end {
		return misfit("a length exceeds its transaction")
	} else if f.pos+f.pass == f.end {
		f.end, f.pass = 0, f.pass+pointerSize
	}
	_, err := f.w.Write(h)
	return err
}

// finish passes on the rest, which must end a transaction.
func (f *flipper) finish() error {
	err := f.w.Flush()
	if err == nil && (f.end != 0 || f.pass != 0 || len(f.head) != 0) {
		err = misfit("a transaction is incomplete")
	}
	return err
}
