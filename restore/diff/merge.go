package diff

import (
	"context"
	"iter"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// maxOIDs bounds the oids reported for one transaction; Options.Object receives all changed objects.
const maxOIDs = 1000

// diffMerge reads both sides in parallel, in the order of the tids.
type diffMerge struct {
	Options
	res  *Result
	a, b *stream
	// same: both sides have had the same bytes so far.
	same bool
	// whole: no position is common, so both have been read from the first transaction on.
	whole bool
	// uneven: the records of a common transaction are of different objects, so a revision that both sides once had may
	// now be on one side only.
	uneven bool
	// parted: one side has had a transaction that the other never had. The sides have no later transaction in common.
	parted bool
}

// stream is one side of the merge, positioned at a transaction.
type stream struct {
	side *Side
	res  *SideResult
	next func() (transaction, error, bool)
	end  func()
	txn  transaction
	more bool // txn is one

	// tidied: a pack has changed the transaction before txn, or this is unknown. A pack changes every transaction up
	// to its time that it keeps, so it may have removed all transactions between the two.
	tidied   bool
	packedTo filestorage.TID // the last transaction that a pack has changed here, or may have removed

	before filestorage.Index // oid: tid of the last transaction before the other side, a part, begins
	only   filestorage.Index // oid: tid of the last transaction that only this side has
	shared filestorage.Index // oid: tid of the last transaction that both sides have
	gone   filestorage.Index // oid: tid of the last transaction that deletes the object
	sure   filestorage.Index // tids of unsure transactions that an object proves the other side never had
}

// start advances to the first transaction behind the common position. Without a common position, when the other side
// is a part, it advances to the beginning of the part; meets reports whether this side has the transaction that ends
// there.
func (s *stream) start(ctx context.Context, common int64, other repository.Boundary) (meets bool, err error) {
	from := common
	if common == 0 {
		from = s.side.boundaryBefore(other)
	}
	s.tidied = from > 0 || s.side.kept != nil
	s.next, s.end = iter.Pull2(s.side.transactions(ctx, from))
	if err := s.advance(); err != nil || common > 0 {
		return false, err
	}
	for s.more && s.txn.header.TID <= other.LastTID {
		h := s.txn.header
		meets = h.TID == other.LastTID && s.txn.pos+h.RecordLen() == other.Position
		// The earlier revisions of an object show whether a pack has removed the revisions that the part has.
		s.note(&s.before)
		if err := s.advance(); err != nil {
			return false, err
		}
	}
	return meets, nil
}

// advance moves to the next transaction.
func (s *stream) advance() (err error) {
	last := s.txn.header.TID
	if s.more {
		s.tidied = s.txn.header.Status == filestorage.StatusPacked
	}
	if s.txn, err, s.more = s.next(); err != nil || !s.more {
		return err
	}
	if s.txn.header.TID <= last {
		return fault.New(fault.Corrupt, "%s: the tid of the transaction at %d, %s, is not greater than the one "+
			"before it, %s: the file cannot be compared by tids",
			s.side.name, s.txn.pos, s.txn.header.TID, last).
			Remedy("zodbrepl check-fs lists every problem in a file")
	}
	if s.txn.header.Status == filestorage.StatusPacked {
		s.res.PackedTo, s.packedTo = s.txn.header.TID, s.txn.header.TID
	}
	return nil
}

func (m *diffMerge) run(ctx context.Context, common repository.Boundary) error {
	metA, err := m.a.start(ctx, common.Position, m.B.first())
	if err != nil {
		return err
	}
	metB, err := m.b.start(ctx, common.Position, m.A.first())
	if err != nil {
		return err
	}
	// Both may still be the same from the first byte on: a repository that repozo made has no proofs.
	if part := m.A.kept != nil || m.B.kept != nil; common.Position == 0 && part {
		if m.same = metA || metB; m.same {
			begin := m.A.first()
			if metA {
				begin = m.B.first()
			}
			m.res.Common, m.res.LastCommon = begin, begin.LastTID
		}
	}
	m.whole = m.res.Common.Position == 0 && m.A.kept == nil && m.B.kept == nil
	if m.res.Common.Position > 0 {
		packed, err := m.packedBefore(m.res.Common.Position)
		if err != nil {
			return err
		}
		m.a.tidied, m.b.tidied = packed, packed
	}
	for m.a.more || m.b.more {
		var err error
		switch a, b := m.a, m.b; {
		case !b.more || a.more && a.txn.header.TID < b.txn.header.TID:
			err = m.alone("a", a, b)
		case !a.more || b.txn.header.TID < a.txn.header.TID:
			err = m.alone("b", b, a)
		default:
			err = m.shared(a, b)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// packedBefore reports whether a pack has changed the last transaction before a common position; true when that is
// unknown.
func (m *diffMerge) packedBefore(pos int64) (bool, error) {
	if pos <= filestorage.MagicSize {
		return false, nil
	}
	for _, s := range []*Side{m.A, m.B} {
		if s.file == nil {
			continue
		}
		if t, ok, err := s.file.LastBefore(pos); err != nil || ok {
			return t.Status == filestorage.StatusPacked, err
		}
	}
	return true, nil
}

// alone handles a transaction that only one side has. A pack of the other side may have removed it when the next
// transaction there was packed. It may also have removed it when only the previous transaction there was packed: the
// pack's time then lies between the two. In that case the pack has removed everything that the transaction wrote,
// which nothing referred to, and all earlier revisions of its objects.
func (m *diffMerge) alone(name string, s, other *stream) error {
	m.same = false
	t := OnlyTransaction{Side: name, Change: s.txn.change(maxOIDs)}
	shown := m.parted || slices.ContainsFunc(s.txn.records, func(r filestorage.Record) bool {
		return m.hadBefore(r, other)
	})
	if records := s.txn.records; len(records) != 1 || !records[0].KeepsRoot() {
		s.note(&s.only)
	}
	s.res.Transactions++
	s.res.Blobs += t.Blobs
	t.Unsure = other.more && other.txn.header.Status == filestorage.StatusPacked || other.tidied && !shown
	if t.Unsure {
		s.res.Unsure++
		other.packedTo = max(other.packedTo, t.TID)
	} else {
		m.parted = true
	}
	if err := m.Transaction(t); err != nil {
		return err
	}
	return s.advance()
}

// hadBefore reports whether the other side still has the revision of an object before the record r. A deletion record
// proves nothing: if the deletion was undone later, a pack keeps the restored revision.
func (m *diffMerge) hadBefore(r filestorage.Record, other *stream) bool {
	if deletes(r) {
		return false
	}
	tid, _, _ := other.current(r.OID)
	return tid != 0 || r.Prev != 0 && int64(r.Prev) < m.res.Common.Position
}

// shared handles a transaction that both sides have.
func (m *diffMerge) shared(a, b *stream) error {
	x, y := a.txn, b.txn
	packed := x.header.Status == filestorage.StatusPacked || y.header.Status == filestorage.StatusPacked
	texts := x.user == y.user && x.text == y.text
	bytes := m.same && x.pos == y.pos && x.header == y.header && texts && slices.Equal(x.records, y.records)
	content := texts && slices.EqualFunc(x.records, y.records, func(r, q filestorage.Record) bool {
		return r.OID == q.OID && r.DataLen == q.DataLen && (r.Back == 0) == (q.Back == 0)
	})
	m.uneven = m.uneven || !slices.EqualFunc(x.records, y.records, func(r, q filestorage.Record) bool {
		return r.OID == q.OID
	})
	a.note(&a.shared)
	b.note(&b.shared)
	altered := false
	if bytes {
		// The proofs have failed behind the common position, and the headers do not show the cause.
		var err error
		if bytes, err = sameBytes(a, b); err != nil {
			return err
		}
		altered = !bytes // a pack never changes data at an unchanged position
	} else if m.Data {
		same, err := sameData(x, y)
		if altered = !same; err != nil {
			return err
		}
	}
	m.res.LastCommon = x.header.TID
	switch m.same = bytes; {
	case bytes:
		m.res.Common = boundary(x.pos+x.header.RecordLen(), x.header.TID)
	case altered, !content && !packed:
		m.res.Altered++
	case packed && (!content || x.header.Status != y.header.Status):
		m.res.Packed++
	}
	if err := a.advance(); err != nil {
		return err
	}
	return b.advance()
}

// sameBytes reports whether both sides have the same bytes of a transaction at the same position.
func sameBytes(a, b *stream) (same bool, err error) {
	for _, s := range []*stream{a, b} {
		if s.side.file == nil {
			continue
		}
		s.txn.sum, err = fileSum(s.side.file, s.txn.pos, s.txn.pos+s.txn.header.RecordLen())
		if err != nil {
			return false, err
		}
	}
	return a.txn.sum == b.txn.sum, nil
}

// note adds the objects of the transaction to an index of s.
func (s *stream) note(in *filestorage.Index) {
	tid := int64(s.txn.header.TID)
	for _, r := range s.txn.records {
		in.Set(r.OID, tid)
		if deletes(r) {
			s.gone.Set(r.OID, tid)
		}
	}
}

// deletes reports whether a record deletes its object.
func deletes(r filestorage.Record) bool { return r.DataLen == 0 && r.Back == 0 }
