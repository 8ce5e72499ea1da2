package graph

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"zodbrepl/filestorage"
)

// Map says which item each object of a view belongs to. It is a tree: an item hangs on its container, any other object
// on the way from the nearest item that leads to it, and garbage on an object that referred to it earlier. It takes 10
// bytes for each object, and up to 20 while it is made.
type Map struct {
	View
	slots
	// Order has each object after the one that it hangs on, which is its From. That of the first is 0.
	Order, From []Slot
	Roles       []Role
	// HasUnread reports that some garbage may be in use, through an object that cannot be read.
	HasUnread bool

	MapOptions
	isZope   bool
	paths    map[Slot]string // of Within and its containers
	isSite   map[Slot]bool
	isHashed map[Slot]bool
	links    *links // while it is made, unless NoParts is set
	read     int64
	// hasOneRevision is true for an object that is known to have no earlier record.
	hasOneRevision []bool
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
	// Each gets the current record of each object, also of garbage, unless NoParts is set. It runs in several
	// goroutines, but in one at a time for an object. It may get a record twice. Optional.
	Each func(Slot, Record)
	// Skipped gets each object that is not reachable, and that Each may not have got. Optional.
	Skipped func(m *Map, s Slot)
	// Listing gets each item and holder that can be read, in the way of Each. Its state may be left out if that has
	// neither a reference nor a UID. Optional.
	Listing func(Slot, Value)
	// Item gets each item after Listing, which must be set, with a view for the goroutine. Optional.
	Item func(View, Slot, Record, Value)
	// Attributes makes Listing and Item get the state of each record that has one of these names.
	Attributes []string
	// Named gets each member with its name in any container. It runs in several goroutines. Optional.
	Named func(s Slot, name string)
	// Shared gets each item and holder with each member or holder of it that hangs on another. That is 0 for one that
	// has no name or is missing, and if the first cannot be read. Optional.
	Shared func(s, listed Slot)
	// Turn delays the claims of an object: it gets only the parts that no object of an earlier turn leads to. The
	// first turn is 0, and that of a site at least 1. It is called when all items have their place. Optional.
	Turn func(m *Map, s Slot) int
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
		Roles: make([]Role, n), MapOptions: o, paths: map[Slot]string{}, isSite: map[Slot]bool{},
		isHashed: map[Slot]bool{}}
	m.Unread = func(oid filestorage.OID, err error) {
		if m.HasUnread = true; o.Unread != nil {
			o.Unread(oid, err)
		}
	}
	if m.Each == nil {
		m.Each = func(Slot, Record) {}
	}
	if m.Shared == nil {
		m.Shared = func(_, _ Slot) {}
	}

	if !o.NoParts {
		m.hasOneRevision = make([]bool, n)
		m.links = m.readLinks(ctx)
	}
	if o.NoItems {
		m.claim(m.Slot(0), 0, Part)
	} else if err := m.claimItems(ctx); err != nil {
		return nil, err
	}
	if !o.NoParts {
		m.claimParts(ctx)
		m.links = nil
	}
	return m, ctx.Err()
}

// claim hangs an object on another. It returns false if the object is missing, or has its place already.
func (m *Map) claim(s, from Slot, role Role) bool {
	if s == 0 || m.Roles[s] != Unclaimed {
		return false
	}
	m.Order, m.From[s], m.Roles[s] = append(m.Order, s), from, role
	return true
}

// progressStep is how many objects are read between two reports of progress.
const progressStep = 4096

func (m *Map) advance(objects int) {
	before := m.read
	m.read += int64(objects)
	if m.Progress != nil && m.read/progressStep > before/progressStep {
		m.Progress(m.read, max(int64(len(m.From)), m.read+1))
	}
}

func (m *Map) endProgress() {
	if m.Progress != nil && m.read >= progressStep {
		m.Progress(m.read, m.read)
	}
	m.read = 0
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
