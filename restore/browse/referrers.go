package browse

import (
	"cmp"
	"context"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/timeline"
)

// Place is where an object is.
type Place struct {
	OID   filestorage.OID `json:"oid"`
	Class string          `json:"class,omitempty"`
	// Path is its own, or with IsPart that of the item to which it belongs or, as garbage, has belonged.
	Path      string `json:"path,omitempty"`
	IsPart    bool   `json:"is_part"`
	IsGarbage bool   `json:"is_garbage"`           // false also if that is not known
	IsWeak    bool   `json:"is_weak,omitempty"`    // of a referrer: it has only weak references to the object
	IsMissing bool   `json:"is_missing,omitempty"` // the database has no record of it
}

// String returns the place without the oid and the class.
func (p Place) String() string {
	switch p.Path = graph.Typable(p.Path); {
	case p.IsMissing:
		return "missing from the database"
	case p.IsGarbage && p.Path == "":
		return "no longer in use"
	case p.IsGarbage:
		return "no longer in use, and was in " + p.Path
	case p.Path == "":
		return "in an unknown place"
	case p.IsPart:
		return "a part of " + p.Path
	}
	return p.Path
}

func placeOf(ctx context.Context, m *graph.Map, oid filestorage.OID) (Place, error) {
	s := m.Slot(oid)
	path, err := m.Path(ctx, s)
	r, _ := m.Load(oid) // an unreadable object has its place too
	return Place{OID: oid, Class: r.Class.String(), Path: path, IsPart: m.Roles[s] != graph.Item,
		IsGarbage: m.Roles[s] <= graph.Garbage && !m.HasUnread}, err
}

const maxReferrers = 1000

// Referrers returns the objects that refer to one, and the way to it from the root. It reads every current record.
func Referrers(ctx context.Context, r Request) (o Object, err error) {
	s := NewSearch(r, &o.Answer)
	s.acceptsDamage = true
	err = s.Once(ctx, func(f *timeline.File, found *graph.Found) error {
		record, err := found.View.Load(found.OID)
		isMissing := err == nil && !record.Exists
		if isMissing { // the Map reports that if it matters
			o.Item = ItemAt(found)
		} else {
			o.Describe(ctx, f, found)
		}
		m, err := o.findReferrers(ctx, s, found)
		if err != nil {
			return err
		}
		if isMissing && o.ReferrerCount == 0 && !m.HasUnread {
			s.read = []string{f.Scan.Name()}
			return s.NotFound()
		}
		err = o.place(ctx, m)
		if isMissing {
			o.Place = &Place{OID: o.OID, IsMissing: true}
		}
		return err
	})
	return o, err
}

// strength is how one object refers to another.
type strength uint8

const (
	none strength = iota
	weak
	strong
)

// findReferrers lists the oids of the referrers, those nearest to the root first, and garbage last.
func (o *Object) findReferrers(ctx context.Context, s *Search, found *graph.Found) (*graph.Map, error) {
	refers := make([]strength, found.View.Slots())
	note := func(slot graph.Slot, r graph.Record) {
		if slices.Contains(r.References, graph.Reference{OID: o.OID}) {
			refers[slot] = strong
		} else if slices.Contains(r.References, graph.Reference{OID: o.OID, Weak: true}) {
			refers[slot] = weak
		}
	}
	options := graph.MapOptions{Each: note, Skipped: func(m *graph.Map, slot graph.Slot) {
		r, err := m.Load(m.OID(slot))
		o.AddProblem("", err)
		note(slot, r)
	}}
	if found.Path != "" {
		options.Within = &found.Location
	}
	m, err := s.MakeMap(ctx, found.View, options)
	if err != nil {
		return nil, err
	}

	add := func(slot graph.Slot) {
		if refers[slot] == none {
			return
		}
		o.ReferrerCount++
		if o.ReferrerCount <= maxReferrers {
			o.Referrers = append(o.Referrers, Place{OID: m.OID(slot), IsWeak: refers[slot] == weak})
		}
	}
	for _, slot := range m.Order {
		add(slot)
	}
	for slot, role := range m.Roles {
		if role == graph.Unclaimed {
			add(graph.Slot(slot))
		}
	}
	return m, nil
}

// place completes the referrers, and adds the way: the items on it, and the parts after the last one.
func (o *Object) place(ctx context.Context, m *graph.Map) (err error) {
	if o.ReferrerCount > maxReferrers {
		o.AddProblem("", fault.New(nil, "only %d of %d referrers are listed", maxReferrers, o.ReferrerCount).
			Remedy("those nearest to the root come first"))
	}
	for s, isPast := m.Slot(o.OID), false; m.Roles[s] >= graph.Part; s = m.From[s] {
		isItem := m.Roles[s] == graph.Item
		if isPast = isPast || isItem; isItem && len(o.Way) < 2*MaxDepth || !isPast && len(o.Way) < MaxDepth {
			o.Way = append(o.Way, Place{OID: m.OID(s)})
		} else if isItem || !isPast {
			o.AddProblem("", fault.New(nil, "the way from the root is too long to be shown in whole"))
		}
	}
	if slices.Reverse(o.Way); o.Way == nil {
		err = m.ClaimGarbage(ctx)
	}
	for _, places := range [][]Place{o.Way, o.Referrers} {
		for i, was := range places {
			p, failed := placeOf(ctx, m, was.OID)
			p.IsWeak = was.IsWeak
			places[i], err = p, cmp.Or(err, failed)
		}
	}
	p, failed := placeOf(ctx, m, o.OID)
	o.Place = &p
	return cmp.Or(err, failed)
}
