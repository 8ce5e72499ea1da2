package period

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/graph"
)

// moves is what has happened to the place of an item.
type moves struct {
	// hasArrived reports that its container did not have it under its name in the oldest state that was read.
	hasArrived bool
	// formerName is its name there in that state, if it had one, and renaming the transaction that took that away.
	formerName string
	renaming   *browse.Change
	// formerPlaces are those that it has left, the last one first.
	formerPlaces []place
	// removals has the last transaction that took it from each container, the last one first; nil: in a gap.
	removals []*browse.Change
	// firstPlace is the one in the oldest state that was read. Only noteFirstPlaces sets it.
	firstPlace place
	// wentWithFolder reports that it was in its container when that was deleted.
	wentWithFolder bool
}

// member is an item in a container.
type member struct {
	oid  filestorage.OID
	name string
}

// membersOf returns the items in a container.
func (s *workSearch) membersOf(ctx context.Context, folder *workItem, v graph.View) (members []member) {
	for m, err := range v.Members(ctx, folder.oid, s.isZope) {
		if !s.fails(ctx, folder, err) && v.Contains(ctx, folder.oid, m, s.isZope) {
			members = append(members, member{m.OID, browse.NameOf(m)})
		}
	}
	return members
}

// track returns the members of a container in its last state, and searches this window and the earlier ones for those
// that it has lost.
func (s *workSearch) track(ctx context.Context, folder *workItem, last graph.View) []member {
	members := s.membersOf(ctx, folder, last)
	s.findDepartures(ctx, folder, last, nil)
	if s.packedTo != 0 {
		folder.isFolder, folder.members = true, members
	}
	return members
}

// findArrivals compares the last members of a container with those at the beginning of the window. It calls each with
// those that have their place there and may have changed.
func (s *workSearch) findArrivals(ctx context.Context, folder *workItem, members []member,
	each func(*workItem) error) error {
	had, isWhole := s.firstMembers(ctx, folder)
	for _, m := range members {
		hasName := func(first graph.Member) bool { return browse.NameOf(first) == m.name }
		hasArrived := isWhole && !slices.ContainsFunc(had[m.oid], hasName)
		isActive := s.activity != nil && !s.activity.IsQuiet(m.oid)
		if !hasArrived && !isActive && s.open[m.oid] == nil {
			continue
		}

		it, here := s.item(m.oid), place{folder, m.name}
		it.settleAt(here)
		if it.place != here {
			continue
		}
		if isWhole {
			it.hasArrived = hasArrived
			s.noteFormerName(ctx, it, had[m.oid])
		}

		err := cmp.Or(ctx.Err(), each(it))
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// settleAt gives an item its last place, unless it has one.
func (it *workItem) settleAt(p place) {
	if it.folder == nil && !it.isVisited {
		it.place = p
		it.isBelow = it.isBelow || p.folder.isBelow
	}
}

// firstMembers returns the members of a container at the beginning of the window. isWhole is false if some cannot be
// read.
func (s *workSearch) firstMembers(ctx context.Context, folder *workItem) (_ map[filestorage.OID][]graph.Member,
	isWhole bool) {
	_, err := s.begin.Walk(ctx).Object(folder.oid)
	if errors.Is(err, graph.ErrMissing) {
		return nil, true
	}

	had := map[filestorage.OID][]graph.Member{}
	for m, err := range s.begin.Members(ctx, folder.oid, s.isZope) {
		if s.fails(ctx, folder, err) {
			return nil, false
		}
		had[m.OID] = append(had[m.OID], m)
	}
	return had, true
}

// noteFormerName notes a renaming. had are the entries of the item in its container at the beginning of the window.
func (s *workSearch) noteFormerName(ctx context.Context, it *workItem, had []graph.Member) {
	if !it.hasArrived || had == nil {
		it.formerName = ""
		it.renaming = nil
		return
	}
	if it.formerName == browse.NameOf(had[0]) { // a later window has the renaming
		return
	}

	it.formerName, it.renaming = browse.NameOf(had[0]), nil
	last, err := s.end.LastWith(ctx, it.folder.oid, had[0])
	if !s.fails(ctx, it, err) && last != nil && last.Removal != nil {
		it.renaming = new(s.answer.ChangeOf(*last.Removal))
	}
}

// noteFirstPlaces notes where the items that have left a place were at the beginning of the window.
func (s *workSearch) noteFirstPlaces(ctx context.Context) error {
	candidates := map[*workItem][]*workItem{} // by container
	for _, it := range s.open {
		if it.formerPlaces == nil && it.formerName == "" {
			continue
		}
		for _, p := range append(slices.Clip(it.formerPlaces), it.place) {
			candidates[p.folder] = append(candidates[p.folder], it)
		}
	}

	for _, folder := range s.all {
		if candidates[folder] == nil || s.open[folder.oid] != folder {
			continue
		}
		had, _ := s.firstMembers(ctx, folder)
		for _, it := range candidates[folder] {
			if had[it.oid] != nil {
				it.firstPlace = place{folder, browse.NameOf(had[it.oid][0])}
			}
		}
	}
	return ctx.Err()
}

// withMoves adds the moves that the containers of an item show. Only some items store their name and their container.
func (it *workItem) withMoves(all actions) actions {
	for _, c := range append(slices.Clip(it.removals), it.renaming) {
		if c != nil {
			all = all.with(Action{Kind: browse.Moved}, c)
		}
	}
	return all
}

// formerPath returns the path from which an item was moved, "" if that is not known.
func (it *workItem) formerPath() string {
	switch {
	case it.firstPlace.folder != nil:
		return it.firstPath()
	case it.formerPlaces != nil:
		return it.formerPlaces[0].path()
	case it.formerName != "":
		return place{it.folder, it.formerName}.path()
	}
	return ""
}

// firstPath returns the path of an item in the oldest state that was read, as far as that is known.
func (it *workItem) firstPath() string {
	var names []string
	for it != nil && len(names) <= browse.MaxDepth { // the places of an unreadable history may form a cycle
		p := cmp.Or(it.firstPlace, it.place)
		names = append(names, p.name)
		it = p.folder
	}
	slices.Reverse(names)
	return strings.Join(names, "/")
}
