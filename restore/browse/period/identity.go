package period

import (
	"context"
	"errors"
	"slices"
	"sync"

	"zodbrepl/filestorage"
	"zodbrepl/restore/browse/graph"
)

// After a pack, ZODB gives out oids again. So a workSearch closes each item when it comes to its creation, and takes
// an object with that oid in an earlier window for another item.

// closeCreated closes the items that the window has created, and notes the identity of the others.
func (s *workSearch) closeCreated(ctx context.Context) error {
	created := map[filestorage.OID]bool{}
	for oid, it := range s.open {
		x, err := s.begin.Walk(ctx).Object(oid)
		if errors.Is(err, graph.ErrMissing) {
			created[oid] = true
		} else if err == nil {
			it.identity = s.begin.Identity(x)
		}
	}

	if ctx.Err() == nil {
		s.close(created)
	}
	return ctx.Err()
}

// closeCreatedInGap closes the items that the end of the window does not have.
func (s *workSearch) closeCreatedInGap(ctx context.Context) error {
	reachable := sync.OnceValues(func() (*graph.Map, error) {
		return s.end.Map(ctx, graph.MapOptions{NoItems: true, Progress: s.Count})
	})

	created := map[filestorage.OID]bool{}
	for oid, it := range s.open {
		isSame, err := s.isSame(ctx, it, reachable)
		if err != nil {
			return err
		}
		if !isSame {
			created[oid] = true
		}
	}

	for oid := range created {
		s.beginInGap(s.open[oid])
	}
	s.close(created)
	return nil
}

// isSame is graph.View.IsSame at the end of the window, with one Map for all items. It is true if that is not known.
func (s *workSearch) isSame(ctx context.Context, it *workItem, reachable func() (*graph.Map, error)) (bool, error) {
	x, err := s.end.Walk(ctx).Object(it.oid)
	if err != nil || it.identity == (graph.Identity{}) {
		return !errors.Is(err, graph.ErrMissing), ctx.Err()
	}
	likeness, _ := s.end.Compare(x, it.identity)
	if likeness != graph.Alike {
		return likeness == graph.Same, nil
	}

	m, err := reachable()
	if err != nil {
		return false, err
	}
	return m.HasUnread || m.Roles[m.Slot(it.oid)] >= graph.Part, nil
}

func (s *workSearch) close(oids map[filestorage.OID]bool) {
	for oid := range oids {
		if s.isPresent(oid) {
			s.present.Set(oid, 0)
		}
		s.open[oid].members = nil
		delete(s.open, oid)
	}
	for _, it := range s.open {
		it.members = slices.DeleteFunc(it.members, func(m member) bool { return oids[m.oid] })
	}
}
