package period

import (
	"context"
	"path"
	"slices"

	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse/graph"
)

var errTooManyOutside = fault.New(nil, "too many items have changed in other folders, so some that were below this "+
	"one are missing").Remedy("give a later --since")

// scope restricts a workSearch to the items that are or were below one item. An item anywhere may have been there, and
// only an earlier window may show that. So the search follows all moves, and examines the other items last.
type scope struct {
	isRestricted bool
	target       *workItem // nil: no window has had it yet
	targetPath   string
	deferred     []deferredItem
	spareRows    int // of the items that were not wanted when they got them
}

// scoped is what a scope knows of an item.
type scoped struct {
	isBelow bool // it is or was the target, at the target's path, or below either
	isAbove bool // the target was deleted with it
	// isDropped reports that it was not examined in the window that has its last state, because it was not wanted.
	isDropped bool
}

// deferredItem is an item with the view that has its last state.
type deferredItem struct {
	*workItem
	last graph.View
}

func (it *workItem) isWanted() bool { return it.isBelow || it.isAbove }

// restrictTo sets the target of the scope, from the window that was entered.
func (s *workSearch) restrictTo(found *graph.Found) {
	s.target, s.targetPath = s.item(found.OID), found.Path
	s.target.isBelow = true
}

// examine gives an item its row, now or at the end of the window. v has its last state.
func (s *workSearch) examine(ctx context.Context, it *workItem, v graph.View) error {
	if it.row != nil || it.isDropped {
		return nil
	}
	if it.isWanted() {
		return s.add(ctx, it, v)
	}

	s.deferred = append(s.deferred, deferredItem{it, v})
	return nil
}

// count counts a new row.
func (s *workSearch) count(it *workItem) {
	if it.isWanted() {
		s.rows++
	} else {
		s.spareRows++
	}
}

// examineDeferred examines the items that have turned out to be wanted, and those that an earlier window may want.
func (s *workSearch) examineDeferred(ctx context.Context) error {
	if !s.isRestricted {
		return nil
	}
	s.spread()

	deferred := s.deferred
	s.deferred = nil
	isLastWindow := s.packedTo == 0 || s.Repository == nil && s.Others == nil
	for _, d := range deferred {
		if !d.isWanted() && (isLastWindow || s.spareRows == s.limit) {
			d.isDropped = true
			continue
		}
		s.advance()
		err := s.add(ctx, d.workItem, d.last)
		if err != nil {
			return err
		}
	}

	if slices.ContainsFunc(s.all, func(it *workItem) bool { return it.isDropped && it.isWanted() }) {
		s.answer.AddProblem("", errTooManyOutside)
	}
	return nil
}

// spread marks the items that are known by now to be wanted.
func (s *workSearch) spread() {
	for hasGrown := true; hasGrown; {
		hasGrown = false
		for _, it := range s.all {
			if !it.isBelow && s.wasInScope(it) {
				it.isBelow, hasGrown = true, true
			}
		}
	}

	for it := s.target; it != nil && it.wentWithFolder; it = it.folder {
		it.folder.isAbove = true
	}
}

func (s *workSearch) wasInScope(it *workItem) bool {
	return s.isInScope(it.place) || slices.ContainsFunc(it.formerPlaces, s.isInScope) ||
		it.formerName != "" && s.isInScope(place{it.folder, it.formerName})
}

func (s *workSearch) isInScope(p place) bool {
	if p.folder == nil {
		return false
	}
	return p.folder.isBelow || p.name == path.Base(s.targetPath) && p.path() == s.targetPath
}
