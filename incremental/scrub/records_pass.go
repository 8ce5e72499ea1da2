package scrub

import (
	"encoding/binary"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/repository"
)

// pass compares the stream of one increment with the records of Data.fs.
type pass struct {
	*filestorage.Checker
	m      *matcher
	wanted map[int64][]filestorage.Record // see walk.undone; nil: records are matched by oid and tid
	differ differ

	cursor         int64
	found, matched []Range
	undone         map[int64][]filestorage.Record
	before         mark // after the last whole transaction

	tid     filestorage.TID // of the stored transaction; 0: it is skipped
	own     filestorage.Transaction
	records map[filestorage.OID]filestorage.Record // of own, if that is the same transaction
	seen    map[filestorage.OID]counts
	backs   map[filestorage.OID]int64 // its back pointers that the pack has resolved
	targets []filestorage.Record      // that should have the data of the stored record
	offset  int64                     // in that data
}

// mark is the cursor of a pass, and the lengths of its lists.
type mark struct {
	cursor         int64
	found, matched int
}

// counts say how often an object is in a stored transaction, and in that of Data.fs.
type counts struct{ stored, own int }

func newPass(m *matcher, inc repository.Increment, wanted map[int64][]filestorage.Record) *pass {
	p := &pass{Checker: filestorage.NewChecker(inc.File, inc.Start), m: m, wanted: wanted, cursor: m.cursor,
		differ: differ{data: &buffered{Reader: m.Data}, good: m.report.good},
		undone: map[int64][]filestorage.Record{}, before: mark{cursor: m.cursor}}
	p.NoHeads, p.OnData, p.OnDamage = true, p.data, p.damage
	if p.OnRecord = p.source; wanted == nil {
		p.OnTransaction, p.OnMeta, p.OnRecord, p.OnEnd = p.begin, p.meta, p.record, p.end
	}
	return p
}

func (p *pass) failure() error { return p.differ.err }

// skip leaves the rest of the stored transaction uncompared.
func (p *pass) skip() {
	p.tid, p.records = 0, nil
	p.seen, p.backs = map[filestorage.OID]counts{}, map[filestorage.OID]int64{}
}

// damage drops what was found for a transaction that was backed up with a damaged header: its bytes are no good ones.
func (p *pass) damage(*filestorage.CorruptError) error {
	if p.skip(); p.wanted == nil {
		p.cursor, p.found, p.matched = p.before.cursor, p.found[:p.before.found], p.matched[:p.before.matched]
	}
	return nil
}

// begin finds a stored transaction in Data.fs, or else the next one.
func (p *pass) begin(_ int64, h filestorage.TxnHeader) error {
	if p.skip(); h.TID <= p.m.covered || h.TID > p.m.last {
		return nil
	}
	for ; ; p.cursor = p.own.End() {
		if p.own, p.differ.err = p.m.headers.TransactionAt(p.cursor); p.differ.err != nil {
			return p.differ.err
		}
		if p.own.TID != h.TID && p.own.HeaderLen() == h.HeaderLen() && hasRecordsOf(p.own, h.TID) {
			p.own.TID = h.TID // its header is damaged
		}
		if p.own.TID >= h.TID {
			break
		}
	}
	if p.tid = h.TID; p.own.TID != h.TID || p.own.Status == filestorage.StatusUndone {
		return nil
	}
	p.records = map[filestorage.OID]filestorage.Record{}
	for r, err := range p.own.Records() {
		if p.differ.err = err; err != nil {
			return err
		}
		p.records[r.OID] = r
		p.seen[r.OID] = counts{own: p.seen[r.OID].own + 1}
	}
	return p.compare(p.own.Pos, encoded(h.TID), h.TID)
}

func (p *pass) meta(user, description, extension []byte) error {
	all := slices.Concat(user, description, extension)
	if p.records == nil || p.own.HeaderLen() != filestorage.TxnHeaderSize+int64(len(all)) {
		return nil
	}
	return p.compare(p.own.Pos+filestorage.TxnHeaderSize, all, p.tid)
}

func (p *pass) record(r filestorage.Record, _ []byte) error {
	p.targets, p.offset = p.targets[:0], 0
	own, kept := p.records[r.OID]
	n := p.seen[r.OID]
	switch p.seen[r.OID] = (counts{n.stored + 1, n.own}); {
	case p.tid == 0:
	case !kept: // a pack removes a revision only if a newer one remains, or none at all
		if pos, ok := p.m.index.Get(r.OID); !ok {
			p.m.removed.Set(r.OID, r.Pos)
		} else if pos < p.cursor {
			lost := Range{Start: pos, End: pos + filestorage.DataHeaderSize, Problem: "the pack has removed the " +
				"object's record of this transaction, and has kept an older one; only a recovery restores it"}
			lost.Add(p.tid, r.OID)
			p.found = append(p.found, lost)
		}
	case own.DataLen > 0 && r.Back != 0:
		p.backs[r.OID] = int64(r.Back)
	case own.DataLen == r.DataLen:
		p.targets = append(p.targets, own)
	}
	if !kept {
		return nil
	}
	return p.compare(own.Pos+idSize, encoded(r.TID), p.tid, r.OID)
}

// A record begins with its oid and its tid, which a pack copies.
const idSize = 8

func encoded(tid filestorage.TID) []byte { return binary.BigEndian.AppendUint64(nil, uint64(tid)) }

// source is record for a pass that looks for the data to which back pointers lead.
func (p *pass) source(r filestorage.Record, _ []byte) error {
	p.targets, p.offset = p.targets[:0], 0
	for _, own := range p.wanted[r.Pos] {
		if r.Back != 0 {
			p.undone[int64(r.Back)] = append(p.undone[int64(r.Back)], own)
		} else if own.DataLen == r.DataLen {
			p.targets = append(p.targets, own)
		}
	}
	return nil
}

func (p *pass) data(piece []byte) error {
	for _, own := range p.targets {
		if err := p.compare(own.Pos+filestorage.DataHeaderSize+p.offset, piece, own.TID, own.OID); err != nil {
			return err
		}
	}
	p.offset += int64(len(piece))
	return nil
}

func (p *pass) compare(pos int64, good []byte, tid filestorage.TID, oid ...filestorage.OID) error {
	p.differ.ranges = p.differ.ranges[:0]
	if err := p.differ.compare(pos, good); err != nil {
		return err
	}
	for _, r := range p.differ.ranges {
		r.Add(tid, oid...)
		p.found = append(p.found, r)
	}
	if end := pos + int64(len(good)); len(within(p.m.report.all, pos, end)) > 0 {
		p.matched = append(p.matched, Range{Start: pos, End: end})
	}
	return nil
}

// end drops what was found for an object with several records in the transaction: it is not known which of them a pack
// has kept.
func (p *pass) end(int64) error {
	isRepeated := func(oid filestorage.OID) bool { return p.seen[oid].stored+p.seen[oid].own > 2 }
	first := p.before.found
	own := slices.DeleteFunc(p.found[first:], func(r Range) bool { return slices.ContainsFunc(r.OIDs, isRepeated) })
	p.found = p.found[:first+len(own)]
	p.findRenamed()
	p.before = mark{p.cursor, len(p.found), len(p.matched)}
	for oid, back := range p.backs {
		if !isRepeated(oid) {
			p.undone[back] = append(p.undone[back], p.records[oid])
		}
	}
	return nil
}

// findRenamed adds the records that stand in the place of another object's: a pack adds none. The pack has chosen and
// linked the revisions by that wrong oid, so the good bytes do not mend it.
func (p *pass) findRenamed() {
	lacksOne := false
	for _, n := range p.seen {
		lacksOne = lacksOne || n.own < n.stored
	}
	for oid, n := range p.seen {
		if pos := p.records[oid].Pos; lacksOne && n.own > n.stored {
			renamed := Range{Start: pos, End: pos + idSize,
				Problem: "the record was backed up with another oid; only a recovery restores it"}
			renamed.Add(p.tid, oid)
			p.found = append(p.found, renamed)
		}
	}
}
