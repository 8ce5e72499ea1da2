package filestorage

import "errors"

// After damage, a Checker with OnDamage trusts no length. It examines every position until a transaction begins there:
// a valid header whose first record has its tid and its position. Bytes of another Data.fs in a pickle have other
// positions. The records that it passes on the way are recognised by the same two fields.

// lookBack is how far before the damage the search begins at most. A damaged length shows only where it leads, and
// may have skipped records. This covers the longest texts of a transaction.
const lookBack = 256 << 10

// errSearch interrupts check at damage that OnDamage has accepted.
var errSearch = errors.New("searching for the next transaction")

// search is the state of a Checker that continues after damage.
type search struct {
	recent  []byte // the last bytes of the stream, as far as a search may need them
	fed     int64  // the position after them
	known   int64  // the position of the last header that needs no search
	damaged int64  // the position that OnDamage was given
	sound   TID    // of the last whole transaction
}

// checkPastDamage is check with OnDamage. isLast: no bytes follow p.
func (c *Checker) checkPastDamage(p []byte, isLast bool) {
	c.fed += int64(len(p))
	if c.state != checkSearch {
		c.check(p)
	}
	for c.err == errSearch || c.err == nil && c.state == checkSearch {
		c.recent, p = append(c.recent, p...), nil
		if c.err == errSearch {
			c.pos = max(c.known+1, c.pos-lookBack, c.fed-int64(len(c.recent)))
			c.err, c.state, c.skip, c.have = nil, checkSearch, 0, 0
		}
		if !c.findTransaction(isLast) {
			break
		}
		c.endDamage()
		c.check(c.unchecked())
	}
	if c.err != nil || c.behind != nil {
		return
	}
	keep := int(c.fed - min(c.pos, max(c.known, c.pos-int64(c.have)-lookBack)))
	if keep <= len(p) {
		c.recent = append(c.recent[:0], p[len(p)-keep:]...)
	} else {
		c.recent = append(c.recent[max(0, len(c.recent)+len(p)-keep):], p...)
	}
}

// unchecked returns the recent bytes from c.pos on.
func (c *Checker) unchecked() []byte { return c.recent[len(c.recent)-int(c.fed-c.pos):] }

// findTransaction advances c.pos to the next transaction, and reports whether there is one in the bytes so far.
func (c *Checker) findTransaction(isLast bool) bool {
	for b := c.unchecked(); len(b) >= TxnHeaderSize && c.err == nil; b, c.pos = b[1:], c.pos+1 {
		var h TxnHeader
		h.Decode(b)
		need := DataHeaderSize + HeadSize
		if committedStatus(h.Status) && h.Length <= maxLength && h.validate() == nil {
			if c.confirms(h, b[min(len(b), int(h.HeaderLen())):]) {
				return true
			}
			need += int(h.HeaderLen())
		}
		if len(b) < need && !isLast {
			break
		}
		if len(b) >= DataHeaderSize+backSize {
			c.err = c.strayRecord(b)
		}
	}
	return false
}

// confirms reports whether the bytes after the texts of the header h show that a transaction begins at c.pos.
func (c *Checker) confirms(h TxnHeader, body []byte) bool {
	if int64(h.Length) == h.HeaderLen() {
		return len(body) >= trailerSize && be64(body) == h.Length && h.TID > c.sound
	}
	if len(body) < DataHeaderSize {
		return false
	}
	var r DataHeader
	r.decode(body)
	return r.TID == h.TID && r.TxnPos == uint64(c.pos)
}

// strayRecord passes the bytes at c.pos to OnRecord if they are a record of a damaged transaction.
func (c *Checker) strayRecord(b []byte) error {
	r := Record{Pos: c.pos}
	r.decode(b)
	isOwn := r.TID != 0 && r.TID == c.txn.TID && (r.TxnPos == uint64(c.txnPos) || r.Pos == c.damaged)
	// The header of its transaction is destroyed. The first byte of a tid is 0 only before 1932, unlike that of the
	// other numbers in a header.
	isLater := r.TID >= max(c.sound, 1<<56) && r.TxnPos >= uint64(c.txnPos) && r.TxnPos < uint64(r.Pos) &&
		r.Prev < r.TxnPos && r.Version == 0 && r.DataLen <= maxLength
	if !isOwn && !isLater || c.StopAfter != 0 && r.TID > c.StopAfter {
		return nil
	}
	if c.ext.Last = r.TID; c.ext.First == 0 {
		c.ext.First = r.TID
	}
	b = b[DataHeaderSize:]
	if r.DataLen == 0 && be64(b) < uint64(r.Pos) {
		r.Back = be64(b)
	}
	switch {
	case c.OnRecord == nil:
		return nil
	case c.NoHeads:
		return c.OnRecord(r, nil)
	}
	return c.OnRecord(r, b[:min(r.DataLen, HeadSize, uint64(len(b)))])
}

// endDamage ends the damaged bytes at c.pos. They count as one transaction.
func (c *Checker) endDamage() {
	c.ext.End, c.known = c.pos, c.pos
	c.ext.Transactions++
	if c.expect(checkTxn, TxnHeaderSize); c.OnEnd != nil {
		c.err = c.OnEnd(c.pos)
	}
}

// closePastDamage takes the bytes after the last commit boundary for damage, and searches them to their end.
func (c *Checker) closePastDamage() {
	for c.err == nil && c.behind == nil && c.state != checkMagic && c.ext.End < c.fed {
		if c.state != checkSearch {
			c.err = c.unfinished()
		}
		if c.checkPastDamage(nil, true); c.err == nil && c.state == checkSearch {
			c.pos = c.fed
			c.endDamage()
		}
	}
}
