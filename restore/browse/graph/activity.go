package graph

import (
	"cmp"
	"context"
	"iter"
	"math"
	"slices"
	"sync/atomic"

	"zodbrepl/filestorage"
)

// Activity says which items of a view cannot have changed after a transaction. An item is quiet if none of these
// objects was written since, and each of its members is quiet:
//
//	the item and the holders of its members
//	the objects to which it refers, and those to which they refer, such as the blob of a file
//	the same for each of its annotations
//	all of its parts, if it HasDeepEdits
//
// An item is never quiet if one of those cannot be read or may be another item's too, or if it may have unlisted
// items. Catalogs and stored versions are most of a site, and only their first levels are read. An Activity takes
// 17 bytes for each object.
type Activity struct {
	view View
	slots
	isZope bool
	items  *Map
	from   int64 // the position of the first transaction that counts

	isActive []bool
	owners   []atomic.Uint32 // for a part, the first item or holder that refers to it
	levels   []uint8         // for a part that is yet to be read, how many levels are read from it on
}

// annotationLevels are a BTree, its bucket and an annotation.
const annotationLevels = 3

// HasDeepEdits reports whether people edit the parts of an item at any depth, such as the rows of a grid or the saved
// answers to a form. The deep parts of Zope's tools are indexes and settings.
func (x Value) HasDeepEdits(isZope bool) bool { return !isZope || x.Text("portal_type") != "" }

// ActivityAfter reads the items of the view on all cores. The index may be from a file. progress may be nil.
func (v View) ActivityAfter(ctx context.Context, tid filestorage.TID, isZope bool,
	progress func(done, total int64)) (*Activity, error) {
	from, err := v.positionAfter(ctx, tid)
	if err != nil {
		return nil, err
	}

	n := v.Slots()
	a := &Activity{view: v, slots: newSlots(v.index), isZope: isZope, from: from, isActive: make([]bool, n),
		owners: make([]atomic.Uint32, n), levels: make([]uint8, n)}
	a.items, err = v.Map(ctx, MapOptions{NoParts: true, Listing: a.readListing, Shared: a.share, Progress: progress})
	if err != nil {
		return nil, err
	}

	parts := a.directParts()
	for len(parts) > 0 {
		parts = a.readParts(ctx, parts)
	}
	a.owners, a.levels = nil, nil

	for _, s := range slices.Backward(a.items.Order) {
		if a.isActive[s] {
			a.isActive[a.items.From[s]] = true
		}
	}
	return a, ctx.Err()
}

// IsQuiet reports whether an object is an item that has not changed, and has no changed item below it.
func (a *Activity) IsQuiet(oid filestorage.OID) bool {
	s := a.Slot(oid)
	return a.items.Roles[s] == Item && !a.isActive[s]
}

// Items iterates over all items, in the order of their oids.
func (a *Activity) Items(yield func(filestorage.OID) bool) {
	for s, role := range a.items.Roles {
		if role == Item && !yield(a.OID(Slot(s))) {
			return
		}
	}
}

// positionAfter returns the position of the first transaction after a tid, also if that is packed.
func (v View) positionAfter(ctx context.Context, tid filestorage.TID) (int64, error) {
	pos := v.end
	for t, err := range v.file.Backwards(v.end) {
		err = cmp.Or(err, ctx.Err())
		if err != nil || t.TID <= tid {
			return pos, err
		}
		pos = t.Pos
	}
	return pos, nil
}

// isWritten reports whether an object was written since, or is missing.
func (a *Activity) isWritten(oid filestorage.OID) bool {
	pos := a.view.Indexed(oid)
	return pos == 0 || pos >= a.from
}

func (a *Activity) share(container, listed Slot) {
	a.isActive[container] = true
	a.isActive[listed] = true
}

// readListing gets an item or a holder, in several goroutines.
func (a *Activity) readListing(s Slot, x Value) {
	if x.Record().Pos >= a.from || x.MayHaveUnlisted() {
		a.isActive[s] = true
		return
	}

	parent := x.referenceIn("__parent__")
	annotations := x.referenceIn("__annotations__")
	utilities := x.referenceIn(Utilities)
	isDeep := x.HasDeepEdits(a.isZope)
	isTree := x.IsBTree() // it leads to members and holders, which are read anyway
	for _, to := range x.in.references {
		if !to.IsStrong() || to == parent {
			continue
		}

		levels := uint8(1)
		if isDeep && to != utilities {
			levels = math.MaxUint8
		} else if to == annotations {
			levels = annotationLevels
		}
		if a.isWritten(to.OID) || !isTree && !a.own(s, a.Slot(to.OID), levels) {
			a.isActive[s] = true
			return
		}
	}
}

// referenceIn returns the reference that an attribute is, and a weak one if it is none.
func (x Value) referenceIn(attribute string) Reference {
	value, _ := x.Item(attribute)
	r, ok := value.Reference()
	if !ok {
		return Reference{Weak: true}
	}
	return r
}

// own makes an object a part that is to be read. It returns false if the object has another owner.
func (a *Activity) own(owner, part Slot, levels uint8) bool {
	if a.owners[part].CompareAndSwap(0, uint32(owner)) {
		a.levels[part] = levels
	}
	return part != 0 && a.ownerOf(part) == owner
}

func (a *Activity) ownerOf(part Slot) Slot { return Slot(a.owners[part].Load()) }

// directParts returns the objects to which quiet items refer, without those that the Map has read.
func (a *Activity) directParts() (parts []Slot) {
	m := a.items
	for i := range a.owners {
		s := Slot(i)
		owner := a.ownerOf(s)
		switch {
		case owner == 0 || a.isActive[owner]:
		case m.Roles[s] == Unclaimed:
			parts = append(parts, s)
		case m.ItemOf(m.From[s]) != m.ItemOf(owner): // its own parts count for its container
			a.isActive[owner] = true
		}
	}
	return parts
}

// quietPart is a part that refers to no written object.
type quietPart struct {
	slot Slot
	next []Slot // its parts, if they are to be read
}

// readParts makes the owner of a part active unless the part is quiet. It returns the parts of the next level.
func (a *Activity) readParts(ctx context.Context, parts []Slot) (next []Slot) {
	positions := func(yield func(uint32, int64) bool) {
		for _, s := range parts {
			if !yield(uint32(s), a.view.Indexed(a.OID(s))) {
				return
			}
		}
	}
	slotOf := func(key uint32) Slot { return Slot(key) }

	var all []quietPart
	isQuiet := make([]bool, len(a.isActive))
	for _, span := range sweepMap(ctx, a.items, positions, slotOf, a.quietParts) {
		for _, p := range span {
			isQuiet[p.slot] = true
			if p.next != nil {
				all = append(all, p)
			}
		}
	}
	for _, s := range parts {
		if !isQuiet[s] {
			a.isActive[a.ownerOf(s)] = true
		}
	}

	for _, p := range all {
		owner := a.ownerOf(p.slot)
		for _, s := range p.next {
			isNew := a.ownerOf(s) == 0
			if !a.own(owner, s, a.levels[p.slot]-1) {
				a.isActive[owner] = true
			} else if isNew {
				next = append(next, s)
			}
		}
	}
	return next
}

// quietParts runs in several goroutines, and changes nothing of a.
func (a *Activity) quietParts(_ View, records iter.Seq2[uint32, Record]) (quiet []quietPart) {
	isWritten := func(to Reference) bool { return to.IsStrong() && a.isWritten(to.OID) }
	for key, r := range records {
		if slices.ContainsFunc(r.References, isWritten) {
			continue
		}

		p := quietPart{slot: Slot(key)}
		isLast := a.levels[key] == 1 || len(r.References) == 1 && slices.Contains(chunkClasses, r.Class.String())
		for _, to := range r.References {
			if !isLast && to.IsStrong() && a.items.Roles[a.Slot(to.OID)] == Unclaimed {
				p.next = append(p.next, a.Slot(to.OID))
			}
		}
		quiet = append(quiet, p)
	}
	return quiet
}

// LastWith returns the newest view up to this one in which a container has a member under its name, nil if none since
// the last pack has.
func (v View) LastWith(ctx context.Context, container filestorage.OID, m Member) (*Found, error) {
	return v.Newest(ctx, memberOf{container, m})
}
