package filestorage

import (
	"context"
	"fmt"
	"io"
)

// Extent is a run of committed transactions.
type Extent struct {
	Start, End   int64 // positions
	First, Last  TID   // 0 when there is no transaction
	Transactions int64

	Tail     TailState // of the bytes after End
	Reason   string    // for Tail, in words
	InFlight int64     // bytes after End when the size was last read
	// Length is the right length for the header of the transaction at End, when nothing else of it is damaged, else 0.
	Length uint64
}

// Committed returns the committed transactions from the commit boundary from on, and classifies the bytes after them.
// The cost depends on the number of transactions after from, not on the size of the file.
//
// A transaction is committed when its status says so, its last byte is in the file and its length is repeated there.
// Committed fails with a *CorruptError at damage before a committed transaction, with a *ShrunkError when the file
// ends before from, and with the error of ctx. The Extent then ends before the fault.
func (f *File) Committed(ctx context.Context, from int64) (Extent, error) {
	e := Extent{Start: from, End: from}
	s := scanner{file: f, win: window{r: f.r}, pos: from}
	for {
		t, err := s.next()
		if err == errTail {
			e.Length = s.length
			e.Tail, e.Reason, e.InFlight = s.tail, s.reason, max(0, s.size-s.pos)
			return e, nil
		}
		if err != nil {
			return e, err
		}
		if e.Transactions == 0 {
			e.First = t.TID
		}
		e.Last, e.End = t.TID, s.pos
		e.Transactions++
		if e.Transactions%1024 == 0 && ctx.Err() != nil {
			return e, ctx.Err()
		}
	}
}

// FindCommitted searches for the first whole, committed transaction that begins at the position from or after it, and
// before to. It reads all of these bytes, so call it only where they are damaged.
func (f *File) FindCommitted(from, to int64) (t Transaction, ok bool, err error) {
	size, err := f.Size()
	if err != nil {
		return t, false, err
	}
	return f.findCommitted(from, to, 0, size)
}

// findCommitted is FindCommitted for a tid after last, in a file of that size.
func (f *File) findCommitted(pos, to int64, last TID, size int64) (Transaction, bool, error) {
	chunk := min(1<<20, max(to-pos, 0))
	buf := make([]byte, chunk+TxnHeaderSize)
	for ; pos < to && pos+TxnHeaderSize+trailerSize <= size; pos += chunk {
		n, err := readAt(f.r, buf[:min(int64(len(buf)), size-pos)], pos)
		if err != nil && err != io.ErrUnexpectedEOF {
			return Transaction{}, false, fmt.Errorf("%s: at %d: %w", f.name, pos, err)
		}
		for i := 0; i < int(min(chunk, to-pos)) && i+TxnHeaderSize <= n; i++ {
			if !committedStatus(buf[i+16]) {
				continue
			}
			t := Transaction{Pos: pos + int64(i), file: f}
			t.Decode(buf[i:])
			if t.TID <= last || t.validate() != nil {
				continue
			}
			if ok, err := f.whole(t, size); ok || err != nil {
				return t, ok, err
			}
		}
	}
	return Transaction{}, false, nil
}

func committedStatus(b byte) bool {
	return b == StatusCommitted || b == StatusPacked || b == StatusUndone
}

// whole reports whether t, whose header may be any bytes, is a valid transaction to its last byte.
func (f *File) whole(t Transaction, size int64) (bool, error) {
	var b [trailerSize]byte
	if t.End() > size {
		return false, nil
	}
	if err := f.readFull(b[:], t.End()-trailerSize); err != nil || be64(b[:]) != t.Length {
		return false, err
	}
	for _, err := range t.Records() {
		if isCorrupt(err) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
	}
	return true, nil
}

// LastBefore returns the transaction that ends at the commit boundary end, in constant time through its repeated
// length. ok is false when no transaction ends there, as at the first boundary.
func (f *File) LastBefore(end int64) (t Transaction, ok bool, err error) {
	t, ok, err = f.endingWith(end)
	return t, ok && t.Length == uint64(end-trailerSize-t.Pos) && t.validate() == nil, err
}

// endingWith returns the header to which the length before the position end leads. ok is false when it leads nowhere.
func (f *File) endingWith(end int64) (t Transaction, ok bool, err error) {
	if end < f.first+TxnHeaderSize+trailerSize {
		return t, false, nil
	}
	var b [TxnHeaderSize]byte
	if _, err := readAt(f.r, b[:trailerSize], end-trailerSize); err != nil {
		return t, false, f.eofIsAbsent(err, end)
	}
	n := be64(b[:])
	if n > maxLength || int64(n) > end-trailerSize-f.first {
		return t, false, nil
	}
	t = Transaction{Pos: end - trailerSize - int64(n), file: f}
	if _, err := readAt(f.r, b[:], t.Pos); err != nil {
		return t, false, f.eofIsAbsent(err, end)
	}
	t.Decode(b[:])
	return t, true, nil
}

// eofIsAbsent returns nil for the end of the file: no transaction ends beyond it.
func (f *File) eofIsAbsent(err error, end int64) error {
	if err == io.ErrUnexpectedEOF {
		return nil
	}
	return fmt.Errorf("%s: transaction that ends at %d: %w", f.name, end, err)
}
