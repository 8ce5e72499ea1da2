package graph

import (
	"cmp"
	"slices"

	"zodbrepl/filestorage"
)

// searchHistory finds the items with the UID that are not in the Map: those that a container has lost, those without a
// name, and all that these have or had.
func (s *uidSearch) searchHistory() {
	h := &historyWalk{uidSearch: s, last: map[filestorage.OID]View{}}
	for _, slot := range s.items.Order {
		if s.hasOthers[slot] {
			h.enqueue(s.items.View, s.items.OID(s.items.ItemOf(slot)))
		}
		h.drain()
	}

	for oid, view := range h.last {
		s.endings = append(s.endings, ending{oid, view})
	}
	slices.SortFunc(s.endings, func(a, b ending) int {
		return cmp.Or(cmp.Compare(b.view.end, a.view.end), cmp.Compare(a.oid, b.oid))
	})
	s.items.endProgress()
}

// historyWalk visits each item in the last view that has it.
type historyWalk struct {
	*uidSearch
	ends filestorage.Index // of the last view in which each item was queued
	todo []ending
	last map[filestorage.OID]View // of each item with the UID
}

func (h *historyWalk) enqueue(v View, oid filestorage.OID) {
	if end, _ := h.ends.Get(oid); end < v.end {
		h.ends.Set(oid, v.end)
		h.todo = append(h.todo, ending{oid, v})
	}
}

func (h *historyWalk) drain() {
	for len(h.todo) > 0 && h.ctx.Err() == nil {
		next := h.todo[len(h.todo)-1]
		h.todo = h.todo[:len(h.todo)-1]
		if end, _ := h.ends.Get(next.oid); end == next.view.end {
			h.visit(next.view, next.oid)
		}
	}
}

func (h *historyWalk) isCurrent(oid filestorage.OID) bool {
	return h.items.Roles[h.items.Slot(oid)] == Item
}

func (h *historyWalk) visit(v View, oid filestorage.OID) {
	h.items.advance(1)
	isZope := h.items.isZope
	x, err := v.Walk(h.ctx).Object(oid)
	if h.fails(err) || isZope && oid == 0 { // no path leads to the other members of Zope's root
		return
	}
	if x.HasUID(h.uid) && !h.isCurrent(oid) {
		h.last[oid] = v
	}
	if isZope && !x.IsContainer() {
		return
	}

	add := func(v View, m Member) {
		if !h.isCurrent(m.OID) && v.Contains(h.ctx, oid, m, isZope) {
			h.enqueue(v, m.OID)
		}
	}
	for m, err := range v.Members(h.ctx, oid, isZope) {
		if !h.fails(err) {
			add(v, m)
		}
	}
	for m, err := range v.FormerMembers(h.ctx, oid, isZope, 0) {
		if !h.fails(err) {
			add(m.View, m.Member)
		}
	}
}
