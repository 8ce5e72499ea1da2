package inventory

import (
	"cmp"
	"context"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/restore/browse/graph"
)

// sharedMember is listed by a container on which it does not hang.
type sharedMember struct{ container, member graph.Slot }

// maxShared bounds the memory of a survey. The containers of further shared members are visited in any case.
const maxShared = 1 << 20

// survey reads the items at the end of the file on all cores. It notes those of the first file as present, and finds
// the items below which a visit would find nothing.
func (w *removalWalk) survey(ctx context.Context, found *graph.Found) (err error) {
	w.isEventful = make([]bool, w.file.Slots())
	var shared []sharedMember
	o := graph.MapOptions{NoParts: true, Item: w.surveyItem}
	o.Shared = func(slot, listed graph.Slot) {
		if listed == 0 || len(shared) == maxShared {
			w.isEventful[slot] = true
		} else {
			shared = append(shared, sharedMember{slot, listed})
		}
	}
	o.Listing = func(slot graph.Slot, x graph.Value) {
		hasChanged := x.Record().Prev != 0 && x.Record().TID > w.Since
		isFolder := w.notesFolders() && w.isZope && x.IsContainer()
		w.isEventful[slot] = hasChanged || isFolder || w.round == 1 && x.MayHaveUnlisted()
	}

	if w.round == 1 {
		w.listener.watch(&o, found)
		w.items, err = w.MakeMap(ctx, w.file.View, o)
	} else { // a visit reports what matters of an earlier file
		o.Progress = w.Count
		w.items, _ = w.file.Map(ctx, o)
	}
	if w.items == nil || err != nil {
		w.items = nil
		return cmp.Or(err, ctx.Err())
	}

	if w.notesFolders() {
		w.markFolders()
	}
	w.spread(shared)
	return ctx.Err()
}

// surveyItem runs in several goroutines.
func (w *removalWalk) surveyItem(v graph.View, slot graph.Slot, _ graph.Record, x graph.Value) {
	if w.round == 1 {
		w.remember(itemKey{oid: x.Record().OID}, v, x, true)
		w.uids.add(x.UID(), x.Record().OID)
		return
	}
	if _, _, isKnown := w.recognize(v, x, false); !isKnown {
		w.isEventful[slot] = true
	}
}

// spread makes each container of an eventful object eventful.
func (w *removalWalk) spread(shared []sharedMember) {
	slices.SortFunc(shared, func(a, b sharedMember) int { return cmp.Compare(a.member, b.member) })
	byMember := func(m sharedMember, slot graph.Slot) int { return cmp.Compare(m.member, slot) }
	for _, slot := range w.items.Order {
		if !w.isEventful[slot] {
			continue
		}
		for todo := []graph.Slot{slot}; len(todo) > 0; todo = todo[1:] {
			containers := []graph.Slot{w.items.From[todo[0]]}
			i, _ := slices.BinarySearchFunc(shared, todo[0], byMember)
			for ; i < len(shared) && shared[i].member == todo[0]; i++ {
				containers = append(containers, shared[i].container)
			}
			for _, c := range containers {
				if !w.isEventful[c] {
					w.isEventful[c], todo = true, append(todo, c)
				}
			}
		}
	}
}

// isSurveyed reports whether the survey has found an object as an item.
func (w *removalWalk) isSurveyed(oid filestorage.OID) bool {
	return w.items != nil && w.items.Roles[w.items.Slot(oid)] == graph.Item
}

// isQuiet reports whether the survey has shown that a visit to an item of a view would find nothing.
func (w *removalWalk) isQuiet(v graph.View, oid filestorage.OID) bool {
	return w.isSurveyed(oid) && v.End() == w.items.End() && !w.isEventful[w.items.Slot(oid)]
}
