package filestorage

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"time"
)

// Transaction is a committed transaction of a File.
type Transaction struct {
	Pos int64 // of the transaction's first byte
	TxnHeader
	file *File
}

// End returns the commit boundary after the transaction.
func (t Transaction) End() int64 { return t.Pos + t.RecordLen() }

// Meta reads user, description and the pickled extension as ZODB stores them: raw bytes, by custom UTF-8.
func (t Transaction) Meta() (user, description, extension []byte, err error) {
	b := make([]byte, t.HeaderLen()-TxnHeaderSize)
	if err := t.file.readFull(b, t.Pos+TxnHeaderSize); err != nil {
		return nil, nil, nil, err
	}
	u, d := int(t.UserLen), int(t.UserLen)+int(t.DescriptionLen)
	return b[:u:u], b[u:d:d], b[d:], nil
}

// TransactionAt returns the transaction at pos. It fails with a *CorruptError when the bytes there cannot be one.
func (f *File) TransactionAt(pos int64) (t Transaction, err error) {
	var b [TxnHeaderSize]byte
	if err := f.readFull(b[:], pos); err != nil {
		return t, err
	}
	t = Transaction{Pos: pos, file: f}
	t.Decode(b[:])
	if err := t.validate(); err != nil {
		return t, f.corrupt(pos, t.TID, "%v", err)
	}
	return t, nil
}

// Record is the header of a data record.
type Record struct {
	Pos int64 // of the record's first byte
	DataHeader
}

// Records iterates over the headers of the transaction's data records. It reads no data, and ends after the first
// error: a *CorruptError, a *ShrunkError, or one of the Reader.
func (t Transaction) Records() iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		w := &window{r: t.file.r}
		end := t.Pos + int64(t.Length)
		for pos := t.Pos + t.HeaderLen(); pos < end; {
			rec, err := t.file.record(w, pos)
			if errors.Is(err, io.ErrUnexpectedEOF) { // the scan saw the transaction whole
				if size, serr := t.file.r.Size(); serr == nil && size < end {
					err = &ShrunkError{File: t.file.name, Pos: end, Size: size}
				} else if serr == nil {
					err = t.file.corrupt(pos, t.TID,
						"data records do not add up to the transaction's length: %d bytes are left", end-pos)
				}
			}
			if err == nil {
				if verr := rec.validate(pos, t.Pos, t.TxnHeader); verr != nil {
					err = t.file.corrupt(pos, t.TID, "%v", verr)
				}
			}
			if !yield(rec, err) || err != nil {
				return
			}
			pos += rec.RecordLen()
		}
	}
}

func (f *File) record(w *window, pos int64) (rec Record, err error) {
	rec.Pos = pos
	b, err := w.view(pos, DataHeaderSize)
	if err != nil {
		return rec, fmt.Errorf("%s: data record at %d: %w", f.name, pos, err)
	}
	rec.decode(b)
	if rec.DataLen == 0 {
		if b, err = w.view(pos+DataHeaderSize, backSize); err != nil {
			return rec, fmt.Errorf("%s: back pointer at %d: %w", f.name, pos+DataHeaderSize, err)
		}
		rec.Back = be64(b)
	}
	return rec, nil
}

// RecordAt reads the header of the data record at pos. It fails with a *CorruptError when the bytes there cannot be
// one; it does not check them against their transaction.
func (f *File) RecordAt(pos int64) (Record, error) {
	return f.recordAt(&window{r: f.r, next: windowMin}, pos)
}

func (f *File) recordAt(w *window, pos int64) (Record, error) {
	rec, err := f.record(w, pos)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return rec, f.corrupt(pos, 0, "not a FileStorage data record: the file ends within the record")
	}
	if err == nil && !rec.isPossible() {
		err = f.corrupt(pos, rec.TID, "not a FileStorage data record")
	}
	return rec, err
}

// isPossible reports whether a record can have this header, in any transaction.
func (r Record) isPossible() bool {
	pos := uint64(r.Pos)
	return r.Version == 0 && r.DataLen <= maxLength && r.Prev < pos && r.Back < pos && r.TxnPos >= MagicSize &&
		r.TxnPos+TxnHeaderSize <= pos
}

// ParseRecord is File.RecordAt for bytes that were read at pos. ok is false unless they begin with the header of a
// record that has data of its own.
func ParseRecord(b []byte, pos int64) (rec Record, ok bool) {
	if len(b) < DataHeaderSize {
		return rec, false
	}
	rec.Pos = pos
	rec.decode(b)
	return rec, rec.DataLen > 0 && rec.isPossible()
}

// oneRead is the size up to which ReadRecord has a record with one call: nearly all objects of a ZODB are smaller.
const oneRead = 4 << 10

// ReadRecord reads the data record at pos as RecordAt does, and its own data, which is empty when the record has a
// back pointer. It uses buf if that is large enough.
func (f *File) ReadRecord(pos int64, buf []byte) (rec Record, data []byte, err error) {
	return f.ReadSmallRecord(pos, buf, maxLength)
}

// ReadSmallRecord is ReadRecord, but returns no data of more than limit bytes. Data reads those.
func (f *File) ReadSmallRecord(pos int64, buf []byte, limit uint64) (rec Record, data []byte, err error) {
	if cap(buf) < oneRead {
		buf = make([]byte, oneRead)
	}
	n, err := readAt(f.r, buf[:oneRead], pos)
	if err != nil && err != io.ErrUnexpectedEOF {
		return rec, nil, f.failed(pos, pos+int64(n), err)
	}
	if rec, err = f.recordAt(&window{r: f.r, off: pos, buf: buf[:n]}, pos); err != nil || rec.DataLen > limit {
		return rec, nil, err
	}
	end := DataHeaderSize + int64(rec.DataLen)
	if end <= int64(n) {
		return rec, buf[DataHeaderSize:end], nil
	}
	if int64(cap(buf)) < end { // do not believe any length
		if size, err := f.r.Size(); err != nil || pos+end > size {
			return rec, nil, errors.Join(err, f.corrupt(pos, rec.TID, "the file ends within the data record"))
		}
		buf = append(make([]byte, 0, end), buf[:n]...)
	}
	buf = buf[:end]
	return rec, buf[DataHeaderSize:], f.readFull(buf[n:], pos+int64(n))
}

// Resolve follows back pointers from rec to the record that holds the data. ok is false when the last pointer is 0:
// the object was deleted, or its creation undone. It fails with ErrBeforePart when a pointer leaves the part.
func (f *File) Resolve(rec Record) (holder Record, ok bool, err error) {
	for rec.DataLen == 0 {
		if rec.Back == 0 {
			return rec, false, nil
		}
		if f.first > MagicSize && int64(rec.Back) < f.first {
			return rec, false, fmt.Errorf("%s: record at %d: %w", f.name, rec.Back, ErrBeforePart)
		}
		// recordAt accepts only back pointers to earlier positions, so the loop ends.
		if rec, err = f.RecordAt(int64(rec.Back)); err != nil {
			return rec, false, err
		}
	}
	return rec, true, nil
}

// Data returns a reader of the record's own data, which is empty when the record has a back pointer.
func (f *File) Data(rec Record) *io.SectionReader {
	return io.NewSectionReader(f.r, rec.Pos+DataHeaderSize, int64(rec.DataLen))
}

// Transactions iterates over the committed transactions from the commit boundary from on. It ends at the last commit,
// or after the first error: a *CorruptError at damage before the last commit, a *ShrunkError, or one of the Reader.
func (f *File) Transactions(from int64) iter.Seq2[Transaction, error] {
	return func(yield func(Transaction, error) bool) {
		s := scanner{file: f, win: window{r: f.r}, pos: from}
		for {
			t, err := s.next()
			if err == errTail {
				return
			}
			if !yield(t, err) || err != nil {
				return
			}
		}
	}
}

// errTail ends a scan at the last commit boundary.
var errTail = errors.New("end of the committed transactions")

// scanner goes from one committed transaction to the next.
type scanner struct {
	file *File
	win  window
	pos  int64
	last TID   // of the transaction before pos; 0 at first
	size int64 // of the file, when last read

	tail   TailState // why the scan ended
	reason string
	length uint64 // see Extent
}

// TailState classifies the bytes after the last committed transaction.
type TailState int

const (
	// TailClean means that there are none.
	TailClean TailState = iota
	// TailInFlight means that a transaction is being written, or its writer died. It is normal on a live file.
	TailInFlight
	// TailTorn means bytes that no live FileStorage leaves, without a committed transaction after them. A crash of the
	// host may leave them. FileStorage cuts them off when it opens the file for writing.
	TailTorn
	// TailDamaged means the same where FileStorage does not cut: it refuses to open the file, or ignores the damage.
	// Or it would cut off a committed transaction, of which only the length is damaged.
	TailDamaged
)

// Between two reads a live writer may commit a transaction, or abort it and use its place again. So bytes that look
// wrong are read again, settleTries times after settlePause each.
const (
	settleTries = 3
	settlePause = 5 * time.Millisecond
)

// Reasons and faults that are named in more than one place.
const (
	reasonVoted      = "a transaction is being written (status 'c')"
	differentLengths = "the length at the transaction's end, %d, is not the one in its header, %d"
)

func (s *scanner) next() (Transaction, error) {
	for try := 0; ; try++ {
		t, state, why, err := s.look()
		if err != nil {
			return t, err
		}
		switch {
		case why == "":
			s.pos, s.last = t.End(), t.TID
			return t, nil
		case state != TailTorn:
			s.tail, s.reason = state, why
			return t, errTail
		}
		// A race with the writer, a torn tail, or damage in the middle.
		if try < settleTries {
			time.Sleep(s.file.pause)
			s.win.forget()
			s.size = 0
			continue
		}
		after, found, err := s.file.findCommitted(s.pos+1, s.size, s.last, s.size)
		if err != nil {
			return t, err
		}
		if found {
			return t, s.file.corrupt(s.pos, t.TID, "%s, yet a committed transaction follows at %d (%s)",
				why, after.Pos, after.TID)
		}
		if t.Status == StatusVoted && t.Length > maxLength {
			s.tail, s.reason = TailInFlight, reasonVoted
			return t, errTail
		}
		if s.length, err = s.trueLength(t); err != nil {
			return t, err
		}
		if s.tail, s.reason = state, why; s.length > 0 || !s.isCut(t) {
			s.tail = TailDamaged
		}
		return t, errTail
	}
}

// trueLength returns the length of a committed transaction that is whole but for the length in its header: it is
// repeated at the end of the file. No crash leaves that, as FileStorage writes the status last. 0: t is none.
func (s *scanner) trueLength(t Transaction) (uint64, error) {
	at, ok, err := s.file.endingWith(s.size)
	if !ok || err != nil || at.Pos != t.Pos || at.TID <= s.last || !committedStatus(at.Status) {
		return 0, err
	}
	at.Length = uint64(s.size - trailerSize - t.Pos)
	if at.validate() != nil {
		return 0, nil
	}
	if ok, err = s.file.whole(at, s.size); !ok {
		return 0, err
	}
	return at.Length, nil
}

// isCut reports whether FileStorage cuts off the bytes that begin with t, which are no committed transaction, when it
// opens the file for writing (ZODB: read_index in FileStorage/FileStorage.py).
func (s *scanner) isCut(t Transaction) bool {
	switch {
	case t.Status >= 0x80: // no ASCII, at which it fails
		return false
	case t.Status == StatusVoted || t.Length > maxLength || t.End() > s.size:
		return true
	case int64(t.Length) >= t.HeaderLen():
		return false
	}
	// It takes them for the remains of a crash if no transaction can end with the file.
	b, err := s.win.view(s.size-trailerSize, trailerSize)
	return err == nil && (be64(b) > uint64(s.size-s.pos) || be64(b) < TxnHeaderSize)
}

// look reads the bytes at s.pos. why is empty for a committed transaction, else the reason for the state.
func (s *scanner) look() (t Transaction, state TailState, why string, err error) {
	t = Transaction{Pos: s.pos, file: s.file}
	b, err := s.win.view(s.pos, TxnHeaderSize)
	if err == io.ErrUnexpectedEOF {
		if err := s.refreshSize(); err != nil {
			return t, 0, "", err
		}
		if s.size > s.pos { // the file may have grown since view
			return t, TailInFlight, "the start of a transaction header", nil
		}
		return t, TailClean, "clean", nil
	}
	if err != nil {
		return t, 0, "", fmt.Errorf("%s: transaction header at %d: %w", s.file.name, s.pos, err)
	}
	t.Decode(b)

	// The status comes first: the length of a voted transaction may reach beyond its last byte.
	end := s.pos + trailerSize
	if t.Length <= maxLength {
		end = s.pos + t.RecordLen()
	}
	if end > s.size {
		if err := s.refreshSize(); err != nil {
			return t, 0, "", err
		}
	}
	if t.Status == StatusVoted {
		if end < s.size { // commits may follow, also if the length is impossible
			return t, TailTorn, "a transaction that was voted for but never committed (status 'c')", nil
		}
		return t, TailInFlight, reasonVoted, nil
	}
	if err := t.validate(); err != nil {
		return t, TailTorn, err.Error(), nil
	}
	if end > s.size {
		return t, TailTorn, fmt.Sprintf("the transaction ends at %d, beyond the file's %d bytes", end, s.size), nil
	}
	b, err = s.win.view(end-trailerSize, trailerSize)
	if err != nil {
		return t, 0, "", s.file.failed(s.pos, end, err)
	}
	if be64(b) != t.Length {
		return t, TailTorn, fmt.Sprintf(differentLengths, be64(b), t.Length), nil
	}
	return t, 0, "", nil
}

func (s *scanner) refreshSize() (err error) {
	if s.size, err = s.file.r.Size(); err != nil {
		return fmt.Errorf("%s: %w", s.file.name, err)
	}
	if s.size < s.pos {
		return &ShrunkError{File: s.file.name, Pos: s.pos, Size: s.size}
	}
	return nil
}
