package graph

import (
	"context"
	"encoding/binary"
	"iter"
	"math"
)

// links has the strong references of current records, so that a Map can follow them without a read for each object.
// The list of a record is its length, and the distance from its slot to each other one, all as varints.
type links struct {
	start  []uint32 // for each slot: notLinked, noLinks, or firstList plus the offset of its list
	chunks [][]byte // no list crosses the end of one
	room   int64    // how many more bytes the lists may take
}

// The values of links.start.
const (
	notLinked = iota // the record must be loaded
	noLinks
	firstList
)

// Sizes of links, in bytes. The lists of a Plone site take half of their room.
const (
	linkChunk     = 1 << 20
	linksOfObject = 6
)

// linkReserve is the room for lists besides linksOfObject, in bytes. It is a variable for tests.
var linkReserve int64 = 8 << 20

// linkedRecord is what a sweep has found of a record.
type linkedRecord struct {
	slot Slot
	end  int // of its list in linkedSpan.lists
}

type linkedSpan struct {
	records []linkedRecord
	lists   []byte
}

// add keeps the list of a record, if there is room for it.
func (l *links) add(s Slot, list []byte) {
	if len(list) == 1 {
		l.start[s] = noLinks
		return
	}
	if l.room < int64(len(list)) || len(list) > linkChunk {
		return
	}

	last := len(l.chunks) - 1
	if last < 0 || len(l.chunks[last])+len(list) > linkChunk {
		if int64(len(l.chunks)+1)*linkChunk > math.MaxUint32-firstList {
			return
		}
		l.chunks = append(l.chunks, make([]byte, 0, linkChunk))
		last++
	}
	l.start[s] = uint32(firstList + last*linkChunk + len(l.chunks[last]))
	l.chunks[last] = append(l.chunks[last], list...)
	l.room -= int64(len(list))
}

// from iterates over the objects to which a linked one refers.
func (l *links) from(s Slot) iter.Seq[Slot] {
	return func(yield func(Slot) bool) {
		if l.start[s] < firstList {
			return
		}
		offset := l.start[s] - firstList
		list := l.chunks[offset/linkChunk][offset%linkChunk:]
		count, size := binary.Uvarint(list)
		for range count {
			list = list[size:]
			var distance int64
			distance, size = binary.Varint(list)
			if !yield(Slot(int64(s) + distance)) {
				return
			}
		}
	}
}

// appendList appends the list of a record. ok is false if it refers to a missing object, which must be reported.
func (m *Map) appendList(lists []byte, s Slot, r Record) (_ []byte, ok bool) {
	count := uint64(0)
	for _, to := range r.References {
		if to.IsStrong() {
			count++
		}
	}
	longer := binary.AppendUvarint(lists, count)
	for _, to := range r.References {
		if !to.IsStrong() {
			continue
		}
		target := m.Slot(to.OID)
		if target == 0 {
			return lists, false
		}
		longer = binary.AppendVarint(longer, int64(target)-int64(s))
	}
	return longer, true
}

// readLinks sweeps over all current records.
func (m *Map) readLinks(ctx context.Context) *links {
	defer m.endProgress()
	positions := func(yield func(uint32, int64) bool) {
		s := uint32(0)
		for _, pos := range m.index.All() {
			s++
			if !yield(s, pos) {
				return
			}
		}
	}
	slotOf := func(key uint32) Slot { return Slot(key) }
	examine := func(_ View, records iter.Seq2[uint32, Record]) (span linkedSpan) {
		for key, r := range records {
			s := Slot(key)
			if lists, ok := m.appendList(span.lists, s, r); ok {
				span.lists, span.records = lists, append(span.records, linkedRecord{s, len(lists)})
				m.hasOneRevision[s] = r.Prev == 0
				m.Each(s, r)
			}
		}
		return span
	}

	l := &links{start: make([]uint32, len(m.From)), room: linkReserve + linksOfObject*int64(len(m.From))}
	for _, span := range sweepMap(ctx, m, positions, slotOf, examine) {
		begin := 0
		for _, r := range span.records {
			l.add(r.slot, span.lists[begin:r.end])
			begin = r.end
		}
		m.advance(len(span.records))
	}
	return l
}

// claimParts follows all references from the objects that have their place, breadth first. Those of sites come last:
// their registries refer to parts of other items, such as comments.
func (m *Map) claimParts(ctx context.Context) {
	l := m.links
	follow := func(s Slot) {
		for to := range l.from(s) {
			m.claim(to, s, Part)
		}
		if l.start[s] == notLinked && ctx.Err() == nil {
			m.loadParts(s)
		}
	}

	waiting := [][]Slot{nil} // for each turn
	next := 0
	for turn := 0; turn < len(waiting); turn++ {
		for _, s := range waiting[turn] {
			follow(s)
		}
		for ; next < len(m.Order); next++ {
			s := m.Order[next]
			own := m.turnOf(s)
			if own <= turn {
				follow(s)
				continue
			}
			for len(waiting) <= own {
				waiting = append(waiting, nil)
			}
			waiting[own] = append(waiting[own], s)
		}
	}

	for s := Slot(1); int(s) < len(m.Roles) && m.Skipped != nil; s++ {
		if m.Roles[s] == Unclaimed && l.start[s] == notLinked && ctx.Err() == nil {
			m.Skipped(m, s)
		}
	}
}

// turnOf returns the first turn in which claimParts may follow the references of an object.
func (m *Map) turnOf(s Slot) (turn int) {
	if m.Roles[s] == Item && m.isSite[s] {
		turn = 1
	}
	if m.Turn == nil {
		return turn
	}
	return max(turn, m.Turn(m, s))
}

// loadParts claims the objects to which a record refers that is not linked.
func (m *Map) loadParts(s Slot) {
	r, err := m.Load(m.OID(s))
	if err == nil && !r.Exists {
		err = missing(m.OID(s))
	}
	if r.Exists {
		m.Each(s, r)
	}
	if err != nil {
		m.Unread(m.OID(s), err)
	}

	for _, to := range r.References {
		if !to.IsStrong() {
			continue
		}
		target := m.Slot(to.OID)
		if target == 0 {
			m.Unread(to.OID, missing(to.OID))
		}
		m.claim(target, s, Part)
	}
}

// ClaimGarbage reads old revisions until all garbage has its place. Those of items and holders come first, so that a
// deleted item belongs to its container, and not to a catalog.
func (m *Map) ClaimGarbage(ctx context.Context) error {
	defer m.endProgress()
	next := len(m.Order)
	for _, s := range m.Order[:next] {
		if !m.hasOneRevision[s] { // else claimParts has followed all its references
			m.claimGarbage(ctx, s)
		}
		for ; next < len(m.Order); next++ {
			m.claimGarbage(ctx, m.Order[next])
		}
	}
	return ctx.Err()
}

// claimGarbage claims the objects to which any revision of one refers.
func (m *Map) claimGarbage(ctx context.Context, s Slot) {
	m.advance(1)
	for pos := current; pos != 0 && len(m.Order) < len(m.From)-1 && ctx.Err() == nil; {
		r, _ := m.load(m.OID(s), pos) // what only an unreadable record refers to stays without a place
		for _, to := range r.References {
			if to.IsStrong() {
				m.claim(m.Slot(to.OID), s, Garbage)
			}
		}
		if pos = int64(r.Prev); r.OID != m.OID(s) || pos >= r.Pos {
			return
		}
	}
}
