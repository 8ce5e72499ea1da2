package browse

import (
	"cmp"
	"context"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/internal/browse/graph"
)

// sharedMember is listed by a container on which it does not hang.
type sharedMember struct{ container, member graph.Slot }

// maxShared bounds the memory of a survey. The containers of further shared members are visited in any case.
const maxShared = 1 << 20

// survey reads the items at the end of the file on all cores. It notes those of the first file as present, and finds
// the items below which a visit would find nothing.
func (s *removals) survey(ctx context.Context) (err error) {
	s.items, s.isEventful = nil, make([]bool, s.file.Slots())
	identities := make([]uint32, s.file.Slots())
	var shared []sharedMember
	o := graph.MapOptions{NoParts: true}
	o.Shared = func(slot, listed graph.Slot) {
		if listed == 0 || len(shared) == maxShared {
			s.isEventful[slot] = true
		} else {
			shared = append(shared, sharedMember{slot, listed})
		}
	}
	o.Listing = func(slot graph.Slot, x graph.Value) {
		identities[slot] = uint32(x.Identity())
		s.isEventful[slot] = x.Record().Prev != 0 && x.Record().TID > s.Since
	}
	if s.round == 1 {
		s.items, err = s.makeMap(ctx, s.file.View, o)
	} else { // a visit reports what matters of an earlier file
		s.items, _ = s.file.Map(ctx, o)
	}
	if s.items == nil || err != nil {
		return cmp.Or(err, ctx.Err())
	}

	for slot, role := range s.items.Roles {
		if role != graph.Item {
			continue
		}
		oid, sum := s.items.OID(graph.Slot(slot)), int64(identities[slot])
		if s.round == 1 && sum != 0 { // else it cannot be read, and visit reports that
			s.known.Set(oid, sum|isPresent)
		} else if was, _ := s.known.Get(oid); int64(uint32(was)) != sum {
			s.isEventful[slot] = true
		}
	}
	s.spread(shared)
	return ctx.Err()
}

// spread makes each container of an eventful object eventful.
func (s *removals) spread(shared []sharedMember) {
	slices.SortFunc(shared, func(a, b sharedMember) int { return cmp.Compare(a.member, b.member) })
	byMember := func(m sharedMember, slot graph.Slot) int { return cmp.Compare(m.member, slot) }
	for _, slot := range s.items.Order {
		if !s.isEventful[slot] {
			continue
		}
		for todo := []graph.Slot{slot}; len(todo) > 0; todo = todo[1:] {
			containers := []graph.Slot{s.items.From[todo[0]]}
			i, _ := slices.BinarySearchFunc(shared, todo[0], byMember)
			for ; i < len(shared) && shared[i].member == todo[0]; i++ {
				containers = append(containers, shared[i].container)
			}
			for _, c := range containers {
				if !s.isEventful[c] {
					s.isEventful[c], todo = true, append(todo, c)
				}
			}
		}
	}
}

// isQuiet reports whether the survey has shown that a visit to an item of a view would find nothing.
func (s *removals) isQuiet(v graph.View, oid filestorage.OID) bool {
	if s.items == nil || v.End() != s.items.End() {
		return false
	}
	slot := s.items.Slot(oid)
	return s.items.Roles[slot] == graph.Item && !s.isEventful[slot]
}
