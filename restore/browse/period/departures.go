package period

import (
	"cmp"
	"container/heap"
	"context"
	"math"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/graph"
)

// leaving is the departure of an item from a container.
type leaving struct {
	oid     filestorage.OID
	from    place
	last    graph.View              // the last that has it there
	removal filestorage.Transaction // its tid is inGap if it is not known
}

// inGap stands for a transaction between the window and the later one.
const inGap filestorage.TID = math.MaxUint64

// departures is a heap of those in a window, the last one first.
type departures []leaving

func (h departures) Len() int      { return len(h) }
func (h departures) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *departures) Push(d any)   { *h = append(*h, d.(leaving)) }

func (h departures) Less(i, j int) bool {
	x, y := h[i], h[j]
	if x.removal.TID != y.removal.TID {
		return x.removal.TID > y.removal.TID
	}
	return cmp.Or(cmp.Compare(x.oid, y.oid), cmp.Compare(x.from.folder.oid, y.from.folder.oid)) < 0
}

func (h *departures) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

func oidsOf(members []member) *filestorage.Index {
	oids := &filestorage.Index{}
	for _, m := range members {
		oids.Set(m.oid, 1)
	}
	return oids
}

// findDepartures finds the members that a container has lost up to a view, but for some that have come back later.
func (s *workSearch) findDepartures(ctx context.Context, folder *workItem, v graph.View, later []member) {
	back := oidsOf(later)
	for m, err := range v.FormerMembers(ctx, folder.oid, s.isZope, s.Since) {
		_, isBack := back.Get(m.OID)
		if !s.fails(ctx, folder, err) && !isBack && m.View.Contains(ctx, folder.oid, m.Member, s.isZope) {
			heap.Push(&s.departures, leaving{m.OID, place{folder, browse.NameOf(m.Member)}, m.View, m.Removal})
		}
	}
}

// findDeparturesInGap finds the members that a container has at the end of the window, and not in its last state.
func (s *workSearch) findDeparturesInGap(ctx context.Context, folder *workItem) {
	staying := oidsOf(folder.members)
	for _, m := range s.membersOf(ctx, folder, s.end) {
		_, stays := staying.Get(m.oid)
		if !stays {
			d := leaving{oid: m.oid, from: place{folder, m.name}, last: s.end}
			d.removal.TID = inGap
			heap.Push(&s.departures, d)
		}
	}
}

// followDepartures notes from where items were moved, and adds those that no container has at the end of the period.
func (s *workSearch) followDepartures(ctx context.Context) error {
	for len(s.departures) > 0 && ctx.Err() == nil {
		d := heap.Pop(&s.departures).(leaving)
		it := s.item(d.oid)
		isLast := s.noteDeparture(it, d)
		if !isLast || s.isPresent(d.oid) {
			continue
		}

		it.settleAt(d.from)
		s.visitGone(ctx, it, d, 0)
		err := s.examine(ctx, it, d.last)
		if err != nil {
			return err
		}
	}
	s.departures = nil
	return ctx.Err()
}

// noteDeparture adds a former place to an item, and reports whether that is the last one that it has left.
func (s *workSearch) noteDeparture(it *workItem, d leaving) (isLast bool) {
	isLast = it.formerPlaces == nil
	hasLeftLater := slices.ContainsFunc(it.formerPlaces, func(p place) bool { return p.folder == d.from.folder })
	if !slices.Contains(it.formerPlaces, d.from) {
		it.formerPlaces = append(it.formerPlaces, d.from)
	}
	if hasLeftLater { // a window shows only the last departure from a container; a pack must not change the result
		return false
	}

	var removal *browse.Change
	if d.removal.TID != inGap {
		removal = new(s.answer.ChangeOf(d.removal))
	}
	it.removals = append(it.removals, removal)
	return isLast
}

// visitGone searches an item that a deletion has taken away, and all below it, for the members that had left before.
func (s *workSearch) visitGone(ctx context.Context, it *workItem, deletion leaving, depth int) {
	if it.isVisited {
		return
	}
	it.isVisited, it.isGone = true, true
	s.advance()

	x, err := deletion.last.Walk(ctx).Object(it.oid)
	if err == nil && depth > browse.MaxDepth {
		err = browse.ErrTooDeep
	}
	if s.fails(ctx, it, err) || s.isZope && !x.IsContainer() {
		return
	}

	for _, m := range s.track(ctx, it, deletion.last) {
		child, here := s.item(m.oid), place{it, m.name}
		if s.isPresent(m.oid) { // it was moved out as its container was deleted
			s.noteDeparture(child, leaving{m.oid, here, deletion.last, deletion.removal})
		} else if !child.isVisited {
			child.settleAt(here)
			child.wentWithFolder = true
			s.visitGone(ctx, child, deletion, depth+1)
		}
	}
}
