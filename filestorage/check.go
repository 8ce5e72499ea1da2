package filestorage

import (
	"cmp"
	"errors"
	"fmt"
)

// HeadSize is how much of a record's data a Checker passes to OnRecord, in bytes. A blob's first pickle is shorter.
const HeadSize = 256

// Checker checks every header in a stream of bytes (ZODB: checkTxn and checkData in FileStorage/format.py). The stream
// is a Data.fs, or a run of whole transactions from its middle. Write the bytes in pieces of any size, then call
// Close, which fails unless the bytes ended on a commit boundary.
//
//	c := filestorage.NewChecker("Data.fs", 0)
//	c.OnRecord = func(r filestorage.Record, head []byte) error { index.Set(r.OID, r.Pos); return nil }
//	_, err := io.Copy(c, r)
//	if err == nil {
//		err = c.Close()
//	}
//
// The memory of a Checker does not depend on the lengths in the stream. An error of a callback ends the run.
type Checker struct {
	// OnTransaction is called after the header of every transaction. Optional.
	OnTransaction func(pos int64, h TxnHeader) error
	// OnMeta is called after OnTransaction with user, description and extension, each valid until it returns.
	// Optional.
	OnMeta func(user, description, extension []byte) error
	// OnRecord is called for every data record of a transaction that is not undone. head is the first HeadSize bytes
	// of its data, or fewer, and empty for a back pointer. head is valid until OnRecord returns. Optional.
	OnRecord func(r Record, head []byte) error
	// OnData is called after OnRecord with all data of that record, in pieces, each valid until it returns. Optional.
	OnData func(piece []byte) error
	// OnEnd is called after every whole transaction, with the commit boundary after it. Optional.
	OnEnd func(end int64) error
	// OnDamage is called at a header that breaks the format. If it returns nil, the run continues with the next
	// transaction that can be found, and the bytes up to there count as one transaction. Of these, OnRecord gets the
	// records that can be recognised, whose lengths may be wrong; OnData gets nothing more, and OnTransaction may not
	// have been called. The last callbacks may come from Close. Optional: without it, damage ends the run.
	OnDamage func(*CorruptError) error
	// NoHeads makes head nil, which saves copying it.
	NoHeads bool
	// StopAfter ends the run before the first transaction with a greater tid. Of the bytes after it only LeftOut is
	// found. 0 means no limit.
	StopAfter TID

	name string
	pos  int64 // of the next byte
	ext  Extent
	err  error

	state    checkState
	behind   *Checker // of the bytes after the run; nil until StopAfter has ended it
	leftOut  int64
	reach    TID
	buf      []byte // the part of a header, a head or a transaction's texts that was written so far
	have     int    // bytes in buf
	need     int    // bytes in buf at which step is called
	skip     int64  // bytes to skip first
	inData   bool   // those are the data of a record
	txn      TxnHeader
	txnPos   int64
	rec      Record
	packed   TID // last transaction with status 'p'
	reversed int64
	search
}

type checkState int

const (
	checkMagic checkState = iota
	checkTxn
	checkMeta
	checkRecord
	checkBack
	checkHead
	checkTrailer
	checkSearch
)

// NewChecker returns a Checker of bytes that begin at the position start: 0, where it expects the magic, or a commit
// boundary. The name stands in errors.
func NewChecker(name string, start int64) *Checker {
	c := &Checker{name: name, pos: start, ext: Extent{Start: start, End: start}, search: search{fed: start}}
	if start == 0 {
		c.expect(checkMagic, MagicSize)
	} else {
		c.expect(checkTxn, TxnHeaderSize)
	}
	return c
}

func (c *Checker) expect(s checkState, n int) {
	if c.state, c.need, c.have = s, n, 0; n > len(c.buf) {
		c.buf = make([]byte, max(n, HeadSize+8))
	}
}

// Write checks the next bytes. It fails with a *CorruptError, with ErrNotFileStorage, or with the error of a callback.
// Every later call returns the same error.
func (c *Checker) Write(p []byte) (int, error) {
	if c.OnDamage == nil {
		c.check(p)
	} else {
		c.checkPastDamage(p, false)
	}
	return len(p), c.err
}

// check checks the next bytes up to the first error.
func (c *Checker) check(p []byte) {
	for len(p) > 0 && c.err == nil && c.behind == nil {
		if c.skip > 0 {
			n := min(c.skip, int64(len(p)))
			if c.inData && c.OnData != nil {
				c.err = c.OnData(p[:n])
			}
			c.skip -= n
			c.pos += n
			p = p[n:]
			continue
		}
		var b []byte
		if c.have == 0 && len(p) >= c.need {
			b, p = p[:c.need], p[c.need:]
		} else {
			n := copy(c.buf[c.have:c.need], p)
			c.have += n
			p = p[n:]
			if c.have < c.need {
				c.pos += int64(n)
				break
			}
			b = c.buf[:c.need]
			c.pos -= int64(c.have - n) // step needs the position of its first byte
		}
		if c.err = c.step(b); c.err == nil && c.behind == nil {
			c.pos += int64(len(b))
		} else {
			c.have = 0 // pos is before these bytes
		}
	}
	if c.behind != nil {
		c.behind.Write(p) // damage there is no matter of this run
	}
}

// step checks the need bytes of the current state, which begin at c.pos.
func (c *Checker) step(b []byte) error {
	switch c.state {
	case checkMagic:
		if err := magicError(c.name, b); err != nil {
			return err
		}
		c.ext.End = MagicSize
		c.expect(checkTxn, TxnHeaderSize)
	case checkTxn:
		return c.transaction(b)
	case checkMeta:
		return c.meta(b)
	case checkRecord:
		return c.record(b)
	case checkBack:
		c.rec.Back = be64(b)
		if err := c.rec.validate(c.rec.Pos, c.txnPos, c.txn); err != nil {
			return c.corrupt(c.rec.Pos, "%v", err)
		}
		return c.recordDone(nil, c.pos+backSize)
	case checkHead:
		end := c.rec.Pos + c.rec.RecordLen()
		c.skip = end - c.pos - int64(len(b))
		return c.recordDone(b, end)
	case checkTrailer:
		if be64(b) != c.txn.Length {
			return c.corrupt(c.txnPos, differentLengths, be64(b), c.txn.Length)
		}
		c.ext.End, c.known, c.sound = c.pos+trailerSize, c.pos+trailerSize, c.txn.TID
		c.ext.Transactions++
		c.expect(checkTxn, TxnHeaderSize)
		if c.OnEnd != nil {
			return c.OnEnd(c.ext.End)
		}
	}
	return nil
}

func (c *Checker) transaction(b []byte) error {
	c.txn.Decode(b)
	c.txnPos, c.known, c.inData = c.pos, c.pos, false
	err := c.txn.validate()
	isAfter := c.txn.TID > c.StopAfter
	if err != nil && c.OnDamage != nil { // the tid may be damaged too
		isAfter = c.ext.Last == c.StopAfter
	}
	if c.StopAfter != 0 && isAfter {
		c.lookBehind(b)
		return nil
	}
	if err != nil {
		return c.corrupt(c.pos, "%v", err)
	}
	if c.ext.First == 0 {
		c.ext.First = c.txn.TID
	}
	if c.txn.TID <= c.ext.Last {
		c.reversed++
	}
	c.ext.Last = c.txn.TID
	if c.txn.Status == StatusPacked {
		c.packed = c.txn.TID
	}
	if c.OnTransaction != nil {
		if err := c.OnTransaction(c.pos, c.txn); err != nil {
			return err
		}
	}
	switch n := c.txn.HeaderLen() - TxnHeaderSize; {
	case c.OnMeta == nil:
		c.skip = n
		return c.body()
	case n == 0:
		return c.meta(nil)
	default:
		c.expect(checkMeta, int(n))
		return nil
	}
}

// lookBehind ends the run before the transaction with the header b, and counts those behind it that belong to the run
// by their tids.
func (c *Checker) lookBehind(b []byte) {
	c.behind = NewChecker(c.name, c.pos)
	last := TID(0)
	c.behind.OnTransaction = func(_ int64, h TxnHeader) error {
		if last = max(last, h.TID); h.TID <= c.StopAfter {
			c.leftOut, c.reach = c.leftOut+1, last
		}
		return nil
	}
	c.behind.Write(b)
}

func (c *Checker) meta(b []byte) error {
	u := int(c.txn.UserLen)
	d := u + int(c.txn.DescriptionLen)
	if err := c.OnMeta(b[:u:u], b[u:d:d], b[d:]); err != nil {
		return err
	}
	return c.body()
}

// body selects the next state after a transaction's header and texts.
func (c *Checker) body() error {
	begin := c.txnPos + c.txn.HeaderLen()
	if c.txn.Status == StatusUndone { // FileStorage skips its records
		c.skip += c.txnPos + int64(c.txn.Length) - begin
		c.expect(checkTrailer, trailerSize)
		return nil
	}
	return c.afterRecord(begin)
}

// afterRecord selects the next state at pos: another record or the end of the transaction.
func (c *Checker) afterRecord(pos int64) error {
	switch left := c.txnPos + int64(c.txn.Length) - pos; {
	case left == 0:
		c.expect(checkTrailer, trailerSize)
	case left < DataHeaderSize:
		return c.corrupt(pos, "data records do not add up to the transaction's length: %d bytes are left", left)
	default:
		c.expect(checkRecord, DataHeaderSize)
	}
	return nil
}

func (c *Checker) record(b []byte) error {
	c.rec = Record{Pos: c.pos}
	c.rec.decode(b)
	if err := c.rec.validate(c.pos, c.txnPos, c.txn); err != nil {
		return c.corrupt(c.pos, "%v", err)
	}
	if c.rec.DataLen == 0 {
		c.expect(checkBack, backSize)
		return nil
	}
	if c.OnRecord == nil || c.NoHeads {
		c.skip = int64(c.rec.DataLen)
		return c.recordDone(nil, c.rec.Pos+c.rec.RecordLen())
	}
	c.expect(checkHead, int(min(c.rec.DataLen, HeadSize)))
	return nil
}

func (c *Checker) recordDone(head []byte, end int64) error {
	if c.known = c.rec.Pos; c.OnRecord != nil {
		if err := c.OnRecord(c.rec, head); err != nil {
			return err
		}
	}
	if c.inData = true; c.OnData != nil && len(head) > 0 {
		if err := c.OnData(head); err != nil {
			return err
		}
	}
	return c.afterRecord(end)
}

func (c *Checker) corrupt(pos int64, format string, args ...any) error {
	err := &CorruptError{File: c.name, Pos: pos, TID: c.txn.TID, Cause: fmt.Sprintf(format, args...)}
	if c.OnDamage == nil {
		return err
	}
	c.damaged = pos
	return cmp.Or(c.OnDamage(err), errSearch)
}

func (c *Checker) unfinished() error {
	return c.corrupt(c.ext.End, "%d bytes after the last commit boundary are not a whole transaction", c.pos-c.ext.End)
}

// Accepted returns the position up to which the bytes are checked and part of the run. It is before the transaction at
// which StopAfter ended the run, before a header that broke the format, and before a header that is not yet whole.
func (c *Checker) Accepted() int64 {
	if c.behind != nil {
		return c.txnPos
	}
	if c.state == checkTxn || c.state == checkMagic || c.OnDamage != nil {
		return c.pos - int64(c.have)
	}
	return c.pos
}

// Stopped reports whether StopAfter ended the run.
func (c *Checker) Stopped() bool { return c.behind != nil }

// LeftOut returns how many transactions behind the run have no tid after StopAfter, because tids went back, and the
// least StopAfter that includes them.
func (c *Checker) LeftOut() (n int64, reach TID) { return c.leftOut, c.reach }

// Close returns the first error of Write. It fails with a *CorruptError when the bytes did not end on a commit
// boundary, unless StopAfter ended the run or OnDamage accepts that.
func (c *Checker) Close() error {
	if c.OnDamage != nil {
		c.closePastDamage()
	}
	switch {
	case c.err != nil || c.behind != nil:
	case c.state == checkMagic:
		c.err = magicError(c.name, c.buf[:c.have])
	case c.state != checkTxn || c.have != 0:
		c.err = c.unfinished()
	}
	if c.err != nil {
		return c.err
	}
	c.err = errClosed
	return nil
}

var errClosed = errors.New("write to a closed Checker")

// Extent returns the run of whole transactions read so far. Tail, Reason and InFlight are not set.
func (c *Checker) Extent() Extent { return c.ext }

// LastPacked returns the tid of the last transaction with the status 'p', 0 for none. These bytes cannot give a state
// before it: the pack removed the revisions that were not current.
func (c *Checker) LastPacked() TID { return c.packed }

// Reversed returns the number of transactions whose tid is not greater than the one before. FileStorage opens such a
// file and logs a warning, but cannot pack it.
func (c *Checker) Reversed() int64 { return c.reversed }
