package graph

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"zodbrepl/filestorage"
)

// Map says which item each object of a view belongs to. It is a tree: an item hangs on its container, any other object
// on the way from the nearest item that leads to it, and garbage on an object that referred to it earlier. It takes 9
// bytes for each object.
type Map struct {
	View
	slots
	// Order has each object after the one that it hangs on, which is its From. That of the first is 0.
	Order, From []Slot
	Roles       []Role
	// HasUnread reports that some garbage may be in use, through an object that cannot be read.
	HasUnread bool

	MapOptions
	isZope bool
	paths  map[Slot]string // of Within and its containers
	read   int64
}

// Role is what an object is in a Map.
type Role uint8

// The roles, of which those from Part on survive a pack.
const (
	Unclaimed Role = iota // garbage of which no referrer is known, or an object of a later view
	Garbage
	Part
	holder // it lists members
	Item
)

// MapOptions say how much of a Map is made.
type MapOptions struct {
	// Within is an item, and gets first claim to the members that several containers have. nil: the top.
	Within *Location
	// NoItems makes each reachable object a Part, and NoParts leaves all but the items and their holders Unclaimed.
	NoItems, NoParts bool
	// Each gets the record of each reachable object, unless NoParts is set. Optional.
	Each func(Slot, Record)
	// Unread gets each reachable object that cannot be read. Others may be reachable through it. Optional.
	Unread   func(filestorage.OID, error)
	Progress func(done, total int64) // objects; optional
}

// Slots returns the length of the slices of a Map.
func (v View) Slots() int { return v.index.Len() + 1 }

// Map follows all references from the root. The index must be made of the file: see Reindex.
func (v View) Map(ctx context.Context, o MapOptions) (*Map, error) {
	n := v.Slots()
	m := &Map{View: v, slots: newSlots(v.index), Order: make([]Slot, 0, n), From: make([]Slot, n),
		Roles: make([]Role, n), MapOptions: o, paths: map[Slot]string{}}
	m.Unread = func(oid filestorage.OID, err error) {
		if m.HasUnread = true; o.Unread != nil {
			o.Unread(oid, err)
		}
	}
	defer m.endProgress()
	if o.NoItems {
		m.claim(0, 0, Part)
	} else if err := m.claimItems(ctx); err != nil {
		return nil, err
	}
	l, oids := &loader{View: v}, make([]filestorage.OID, 0, batchSize)
	for next := 0; next < len(m.Order) && !o.NoParts && ctx.Err() == nil; next, oids = next+len(oids), oids[:0] {
		for _, s := range m.Order[next:min(next+batchSize, len(m.Order))] {
			oids = append(oids, m.OID(s))
		}
		l.loadAll(oids, func(i int, r Record, err error) { m.claimParts(m.Order[next+i], r, err) })
	}
	return m, ctx.Err()
}

// claim hangs an object on another, unless it has its place.
func (m *Map) claim(oid filestorage.OID, from Slot, role Role) Slot {
	s := m.Slot(oid)
	if s != 0 && m.Roles[s] == Unclaimed {
		m.Order, m.From[s], m.Roles[s] = append(m.Order, s), from, role
	}
	return s
}

func (m *Map) advance() {
	if m.read++; m.Progress != nil && m.read%4096 == 0 {
		m.Progress(m.read, max(int64(len(m.From)), m.read+1))
	}
}

func (m *Map) endProgress() {
	if m.Progress != nil && m.read >= 4096 {
		m.Progress(m.read, m.read)
	}
	m.read = 0
}

func (m *Map) claimItems(ctx context.Context) error {
	defer m.endProgress()
	_, top, err := m.Walk(ctx).top()
	if top == nil || err != nil {
		return cmp.Or(err, missing(0))
	}
	within, last := cmp.Or(m.Within, top), Slot(0)
	for _, step := range append(slices.Clone(within.Parents), within.Step) {
		if last = m.claim(step.OID, last, Item); m.paths[last] == "" {
			m.paths[last] = cmp.Or(step.Path, fmt.Sprintf("oid %#x", uint64(step.OID)))
		}
	}
	m.isZope, m.paths[m.Slot(0)] = top.IsZope, "/"
	next := len(m.Order)
	for _, s := range slices.Backward(m.Order[:next]) {
		if m.OID(s) == 0 && m.isZope { // no path leads to its other members
			continue
		}
		for m.claimMembers(ctx, s); next < len(m.Order) && ctx.Err() == nil; next++ {
			m.claimMembers(ctx, m.Order[next])
		}
	}
	return nil
}

func (m *Map) claimMembers(ctx context.Context, s Slot) {
	m.advance()
	_, members, more, err := m.membersAt(m.OID(s), current, !m.isZope && m.Roles[s] == Item)
	if err != nil && m.NoParts { // else claimParts reports it
		m.Unread(m.OID(s), err)
	}
	for _, member := range members {
		if member.Name != "" && m.Roles[m.Slot(member.OID)] == Unclaimed &&
			m.Contains(ctx, m.OID(m.ItemOf(s)), member, m.isZope) {
			m.claim(member.OID, s, Item)
		}
	}
	for _, oid := range more {
		m.claim(oid, s, holder)
	}
}

func (m *Map) claimParts(s Slot, r Record, err error) {
	m.advance()
	if err == nil && !r.Exists {
		err = missing(m.OID(s))
	}
	if m.Each != nil && r.Exists {
		m.Each(s, r)
	}
	if err != nil {
		m.Unread(m.OID(s), err)
	}
	for _, to := range r.References {
		if to.IsStrong() && m.claim(to.OID, s, Part) == 0 {
			m.Unread(to.OID, missing(to.OID))
		}
	}
}

// ClaimGarbage reads old revisions until all garbage has its place. Those of items and holders come first, so that a
// deleted item belongs to its container, and not to a catalog.
func (m *Map) ClaimGarbage(ctx context.Context) error {
	defer m.endProgress()
	claim := func(s Slot) {
		m.advance()
		for pos := current; pos != 0 && len(m.Order) < len(m.From)-1 && ctx.Err() == nil; {
			r, _ := m.load(m.OID(s), pos) // what only an unreadable record refers to stays without a place
			for _, to := range r.References {
				if to.IsStrong() {
					m.claim(to.OID, s, Garbage)
				}
			}
			if pos = int64(r.Prev); r.OID != m.OID(s) || pos >= r.Pos {
				return
			}
		}
	}
	next := len(m.Order)
	for _, s := range m.Order[:next] {
		for claim(s); next < len(m.Order); next++ {
			claim(m.Order[next])
		}
	}
	return ctx.Err()
}

// ItemOf returns the item that an object is or belongs to, 0 if there is none.
func (m *Map) ItemOf(s Slot) Slot {
	for s != 0 && m.Roles[s] != Item {
		s = m.From[s]
	}
	return s
}

// IsGiven reports whether an object is Within, or one of its containers.
func (m *Map) IsGiven(s Slot) bool { return m.paths[s] != "" }

// maxNames bounds a path: a linked list of objects has one name for each.
const maxNames = 100

// Path returns the path of ItemOf, "" if there is none.
func (m *Map) Path(ctx context.Context, s Slot) (string, error) {
	var names []string
	for s = m.ItemOf(s); s != 0 && m.paths[s] == "" && len(names) < maxNames; s = m.ItemOf(m.From[s]) {
		x, err := m.Walk(ctx).Object(m.OID(m.From[s]))
		if err != nil {
			return "", err
		}
		members, _ := x.members(!m.isZope)
		for _, member := range members {
			if member.OID == m.OID(s) && member.Name != "" && member.IsStrong() {
				names = append(names, member.Name)
				break
			}
		}
	}
	if slices.Reverse(names); names == nil {
		return m.paths[s], nil
	}
	return Join(cmp.Or(m.paths[s], "..."), strings.Join(names, "/")), nil
}

// Below returns for each object whether it is one, or hangs on it.
func (m *Map) Below(top Slot) []bool {
	is := make([]bool, len(m.From))
	for _, s := range m.Order {
		is[s] = s == top || is[m.From[s]]
	}
	return is
}
