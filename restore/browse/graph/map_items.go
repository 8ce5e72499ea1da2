package graph

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
)

// The items of a Map are read in batches. A batch of fewer than sweptBatch is not worth several goroutines.
const (
	maxBatch   = 1 << 14
	sweptBatch = 64
)

// listing is what the record of an item or a holder adds to a Map.
type listing struct {
	isRead           bool
	members, holders []Slot
	isSite           bool
	isHashed         bool
	hasUnnamed       bool // it lists a member without a name, which is not among members
}

// claimItems finds the items, breadth first: those in Within, and then those in each of its containers.
func (m *Map) claimItems(ctx context.Context) error {
	defer m.endProgress()
	_, top, err := m.Walk(ctx).top()
	if top == nil || err != nil {
		return cmp.Or(err, missing(0))
	}
	within, last := cmp.Or(m.Within, top), Slot(0)
	for _, step := range append(slices.Clone(within.Parents), within.Step) {
		s := m.Slot(step.OID)
		m.claim(s, last, Item)
		m.paths[s] = cmp.Or(m.paths[s], step.Path, fmt.Sprintf("oid %#x", uint64(step.OID)))
		last = s
	}
	m.isZope, m.paths[m.Slot(0)] = top.IsZope, "/"

	next := len(m.Order)
	for _, s := range slices.Backward(m.Order[:next]) {
		if m.OID(s) == 0 && m.isZope { // no path leads to its other members
			continue
		}
		for batch := []Slot{s}; len(batch) > 0 && ctx.Err() == nil; next += len(batch) {
			m.claimMembers(ctx, batch)
			batch = m.Order[next:min(next+maxBatch, len(m.Order))]
		}
	}
	return nil
}

// claimMembers claims what some items and holders list, in their order.
func (m *Map) claimMembers(ctx context.Context, batch []Slot) {
	listings := make([]listing, len(batch))
	for i, s := range batch {
		listings[i].isRead = m.listsNothing(s)
	}
	if len(batch) >= sweptBatch {
		m.sweepListings(ctx, batch, listings)
	}

	for i, s := range batch {
		m.advance(1)
		l := listings[i]
		if !l.isRead && ctx.Err() == nil {
			l = m.loadListing(ctx, s)
		}
		if l.isSite {
			m.isSite[s] = true
		}
		if l.isHashed {
			m.isHashed[s] = true
		}
		if !l.isRead || l.hasUnnamed {
			m.Shared(s, 0)
		}
		m.claimAll(l.members, s, Item)
		m.claimAll(l.holders, s, holder)
	}
}

func (m *Map) claimAll(listed []Slot, from Slot, role Role) {
	for _, s := range listed {
		if !m.claim(s, from, role) {
			m.Shared(from, s)
		}
	}
}

// listsNothing reports whether an object is known to have no references, and nobody asks for its state.
func (m *Map) listsNothing(s Slot) bool {
	return m.links != nil && m.links.start[s] == noLinks && m.Listing == nil
}

// sweepListings reads the listings of the usual records.
func (m *Map) sweepListings(ctx context.Context, batch []Slot, listings []listing) {
	positions := func(yield func(uint32, int64) bool) {
		for i, s := range batch {
			if !m.listsNothing(s) && !yield(uint32(i), m.Indexed(m.OID(s))) {
				return
			}
		}
	}
	slotOf := func(i uint32) Slot { return batch[i] }
	examine := func(v View, records iter.Seq2[uint32, Record]) (_ struct{}) {
		for i, r := range records {
			v.hasRefused = false
			if l, err := m.readListing(ctx, v, batch[i], r); err == nil && !v.hasRefused {
				listings[i] = l
			}
		}
		return
	}
	for range sweepMap(ctx, m, positions, slotOf, examine) {
	}
}

func (m *Map) loadListing(ctx context.Context, s Slot) (l listing) {
	r, err := m.Load(m.OID(s))
	if err == nil && r.Exists {
		l, err = m.readListing(ctx, m.View, s, r)
	}
	if err != nil && m.NoParts { // else claimParts reports it
		m.Unread(m.OID(s), err)
	}
	return l
}

// readListing runs in several goroutines, each with a view of its own. It changes nothing of m.
func (m *Map) readListing(ctx context.Context, v View, s Slot, r Record) (l listing, _ error) {
	var x Value
	if len(r.References) > 0 || m.Listing != nil && m.hasWantedState(r) {
		n, err := v.outline(r)
		if err != nil {
			return l, err
		}
		x = n.whole()
	} else { // its state adds nothing
		x = (&node{Record: r.Record, class: r.Class.String()}).whole()
	}
	if m.Listing != nil {
		m.Listing(s, x)
	}
	if m.Item != nil && m.Roles[s] == Item {
		m.Item(v, s, r, x)
	}

	members, holders := x.members(!m.isZope && m.Roles[s] == Item)
	item := m.ItemOf(s)
	if item == s {
		l.isHashed = x.isHashed()
	} else if m.isHashed[item] {
		members, holders = v.separateLevels(members, holders)
	}
	container := m.OID(item)
	for _, member := range members {
		slot := m.Slot(member.OID)
		if m.Named != nil {
			m.Named(slot, member.Name)
		}
		if member.Name == "" {
			l.hasUnnamed = true
		} else if m.Roles[slot] != Unclaimed || v.Contains(ctx, container, member, m.isZope) {
			l.members = append(l.members, slot)
		}
	}
	for _, oid := range holders {
		l.holders = append(l.holders, m.Slot(oid))
	}
	l.isRead, l.isSite = true, x.IsSite()
	return l, nil
}

// hasWantedState reports whether a record may have a UID or one of the Attributes.
func (m *Map) hasWantedState(r Record) bool {
	isInRecord := func(name string) bool { return bytes.Contains(r.pickles, []byte(name)) }
	return mayHaveUID(r.pickles) || slices.ContainsFunc(m.Attributes, isInRecord)
}

func mayHaveUID(pickles []byte) bool {
	return slices.ContainsFunc(uidAttributes, func(name string) bool { return bytes.Contains(pickles, []byte(name)) })
}
