package graph

import (
	"context"
	"iter"
	"maps"
	"slices"

	"zodbrepl/filestorage"
)

// Former is a member that a container had.
type Former struct {
	Member
	View    View // the last that has it
	Removal filestorage.Transaction
}

// FormerMembers iterates over the members that a container has lost since the last pack, and after a tid. It reads
// each revision of the records that list its members, and continues after an error.
func (v View) FormerMembers(ctx context.Context, container filestorage.OID, isZope bool,
	since filestorage.TID) iter.Seq2[Former, error] {
	return func(yield func(Former, error) bool) {
		var stays filestorage.Index
		for m, err := range v.Members(ctx, container, isZope) {
			if err != nil { // any member may be in the unreadable part
				yield(Former{}, err)
				return
			}
			stays.Set(m.OID, 1)
		}
		isHashed := false // in any revision
		// Each is known with the end of the last view in which the container may lead to it.
		lost, ends := map[filestorage.OID]Former{}, map[filestorage.OID]int64{container: v.end}
		for todo := []filestorage.OID{container}; len(todo) > 0 && ctx.Err() == nil; todo = todo[1:] {
			for at, pos := (View{v.store, ends[todo[0]]}), current; ctx.Err() == nil; {
				r, x, err := at.listingAt(todo[0], pos)
				if err != nil {
					if !yield(Former{}, err) {
						return
					}
					break
				}
				members, more := x.members(!isZope && todo[0] == container)
				if todo[0] == container {
					isHashed = isHashed || x.isHashed()
				} else if isHashed {
					members, more = at.separateLevels(members, more)
				}
				for _, m := range members {
					if _, is := stays.Get(m.OID); !is && m.IsStrong() && lost[m.OID].View.end < at.end {
						lost[m.OID] = Former{Member: m, View: at}
					}
				}
				for _, oid := range more {
					if ends[oid] < at.end {
						ends[oid], todo = at.end, append(todo, oid)
					}
				}
				if at.end, pos = int64(r.TxnPos), int64(r.Prev); pos == 0 || r.TID <= since {
					break
				}
			}
		}
		for _, oid := range slices.Sorted(maps.Keys(lost)) {
			f := lost[oid]
			if ok, err := f.settle(ctx, container); (err != nil || ok && f.Removal.TID > since) && !yield(f, err) {
				return
			}
		}
	}
}

// settle finds the removal, at the end of the view or before. ok is false if no view since the pack has the member.
func (f *Former) settle(ctx context.Context, container filestorage.OID) (ok bool, err error) {
	if f.Name != "" { // any other key cannot be looked up
		found, err := f.View.Newest(ctx, memberOf{container, f.Member})
		if found == nil || err != nil {
			return false, err
		}
		f.View = found.View
	}
	f.Removal, err = f.View.file.TransactionAt(f.View.end)
	return f.Removal.Status != filestorage.StatusPacked, err
}

type memberOf struct {
	container filestorage.OID
	Member
}

func (m memberOf) locate(w *Walk) (*Location, error) {
	if m.Name == "" {
		return m.locateUnnamed(w)
	}
	child, _, err := w.child(referenceTo(m.container), []any{m.key})
	if oid, ok := child.Strong(); !ok || oid != m.OID {
		return nil, err
	}
	return &Location{}, err
}

// locateUnnamed reads all entries of the container, because a key that is no name cannot be looked up.
func (m memberOf) locateUnnamed(w *Walk) (at *Location, _ error) {
	collections, err := w.collections(referenceTo(m.container))
	for i := 0; i < len(collections) && at == nil && err == nil; i++ {
		err = w.Entries(collections[i], nil, func(key any, child Value) bool {
			_, isName := nameOf(key)
			oid, refers := child.Strong()
			if !isName && refers && oid == m.OID {
				at = &Location{}
			}
			return at == nil
		})
	}
	return at, err
}

// WrittenMembers calls each with the members in the records of a transaction of the view.
func (v View) WrittenMembers(t filestorage.Transaction, each func(Member)) error {
	for r, err := range t.Records() {
		if err != nil {
			return err
		}
		_, x, err := v.listingAt(r.OID, r.Pos)
		if err != nil {
			return err
		}
		members, _ := x.members(false)
		for _, m := range members {
			each(m)
		}
	}
	return nil
}
