package graph

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"

	"zodbrepl/filestorage"
)

// lineage reads a path whose names need not have existed at the same time: each name leads to an object in some view,
// and the next name is looked for in that view or an earlier one. So a deleted item is found under the later names
// of its folders. A lineage is given the files of a search from the newest to the oldest.
type lineage struct {
	path *Path
	// known has the objects to which the path has led in the files so far.
	known map[waypoint]sighting
	// unread is the first error of a search. It may have hidden an object.
	unread error
}

// waypoint is an object to which the first names of a path lead.
type waypoint struct {
	oid   filestorage.OID
	depth int // how many names
}

// sighting recognizes the object of a waypoint in another file, where its oid may be that of another object.
type sighting struct {
	identity Identity
	created  filestorage.TID // no earlier state has it; 0: that is not known
	last     filestorage.TID // the last state in which the names lead to it
}

// ending is an object to which all names lead, in the last view in which they do.
type ending struct {
	oid  filestorage.OID
	view View
}

const (
	// unlimited is the budget of a search that reads all revisions on the path.
	unlimited = math.MaxInt64
	// stepCost is what a view takes from a budget besides the size of its newest record, in bytes.
	stepCost = 4 << 10
)

func newLineage(p *Path) *lineage { return &lineage{path: p, known: map[waypoint]sighting{}} }

// reaches reports whether the path has led to an object after at least some names.
func (l *lineage) reaches(depth int) bool {
	for at := range l.known {
		if at.depth >= depth {
			return true
		}
	}
	return false
}

// search returns the objects to which the path leads up to a view, the newest first. It ends when it has read the
// bytes of its budget.
func (l *lineage) search(ctx context.Context, v View, budget int64) []ending {
	s := &lineageSearch{lineage: l, ctx: ctx, budget: budget, ends: map[waypoint]int64{}}
	top, err := v.Newest(ctx, &Path{origin: l.path.origin})
	s.fails(err)
	s.isZope = top != nil && top.IsZope

	deepestFirst := func(a, b waypoint) int {
		return cmp.Or(cmp.Compare(b.depth, a.depth), cmp.Compare(l.known[b].last, l.known[a].last),
			cmp.Compare(a.oid, b.oid))
	}
	for _, at := range slices.SortedFunc(maps.Keys(l.known), deepestFirst) {
		s.resume(v, at)
	}
	if top != nil {
		s.visit(top.View, waypoint{oid: top.OID})
	}

	endings := slices.DeleteFunc(s.endings, func(e ending) bool {
		return e.view.end < s.ends[waypoint{e.oid, len(l.path.names)}]
	})
	slices.SortStableFunc(endings, func(a, b ending) int { return cmp.Compare(b.view.end, a.view.end) })
	return endings
}

// lineageSearch is the search of a lineage in one file.
type lineageSearch struct {
	*lineage
	ctx     context.Context
	isZope  bool
	budget  int64
	ends    map[waypoint]int64 // of the last view in which each was visited
	endings []ending
}

// fails reports whether there is an error, and keeps the first one.
func (s *lineageSearch) fails(err error) bool {
	s.unread = cmp.Or(s.unread, err)
	return err != nil
}

// resume continues at a waypoint of a later file, if the view has the same object.
func (s *lineageSearch) resume(v View, at waypoint) {
	seen := s.known[at]
	v, isKept, err := v.UpTo(s.ctx, seen.last)
	if s.fails(err) || !isKept {
		return
	}
	last, _, err := v.Last()
	if s.fails(err) || last.TID < seen.created {
		return
	}

	n, err := v.Walk(s.ctx).node(at.oid)
	if s.fails(err) {
		return
	}
	isSame := false
	if n.exists {
		isSame, err = v.IsSame(s.ctx, n.whole(), seen.identity)
	}
	if s.fails(err) {
		return
	}
	if !isSame { // so no earlier file has it either
		seen.created = last.TID + 1
		s.known[at] = seen
		return
	}
	s.visit(v, at)
}

// visit follows the remaining names from a waypoint, in a view and all earlier ones.
func (s *lineageSearch) visit(v View, at waypoint) {
	if s.ends[at] >= v.end {
		return
	}
	s.ends[at] = v.end
	if at.depth > 0 && s.budget == unlimited {
		s.fails(s.remember(v, at))
	}
	if at.depth == len(s.path.names) {
		s.endings = append(s.endings, ending{at.oid, v})
		return
	}

	for _, key := range s.path.spellings[at.depth] {
		s.visitEachUnder(v, at, key)
	}
	if oid, ok := parseOIDStep(s.path.names[at.depth]); ok {
		s.visitUnnamed(v, at, oid)
	}
}

// remember records a waypoint for the earlier files.
func (s *lineageSearch) remember(v View, at waypoint) error {
	x, err := v.Walk(s.ctx).Object(at.oid)
	if err != nil {
		return err
	}
	last, _, err := v.Last()
	if err != nil {
		return err
	}

	seen := sighting{identity: v.Identity(x), last: last.TID}
	if seen.identity.IsCreation {
		seen.created = seen.identity.First
	}
	s.known[at] = seen
	return nil
}

// visitEachUnder visits each object that a waypoint has had under a key, in the last view in which it had.
func (s *lineageSearch) visitEachUnder(v View, from waypoint, key any) {
	next := &nextWaypoint{search: s, from: from, key: key, visited: map[filestorage.OID]bool{}}
	for {
		found, err := v.Newest(s.ctx, next)
		if s.fails(err) || found == nil {
			return
		}
		v = found.View
		next.visited[found.OID] = true
		s.visit(v, waypoint{found.OID, next.depth})
	}
}

// nextWaypoint is a Target: the object under a key of a waypoint, unless it was visited. If the key has a plain value,
// the following names lead through that.
type nextWaypoint struct {
	search  *lineageSearch
	from    waypoint
	key     any
	visited map[filestorage.OID]bool
	depth   int // of the last result
}

func (t *nextWaypoint) locate(w *Walk) (*Location, error) {
	if t.search.budget <= 0 { // a walk that has read nothing ends View.Newest
		return nil, nil
	}
	r, err := t.follow(w)
	if t.search.budget != unlimited {
		t.search.budget -= stepCost + int64(w.newest.DataLen)
	}
	if r == nil || err != nil || r.Foreign || t.visited[r.OID] {
		return nil, err
	}

	n, err := w.node(r.OID)
	if err != nil || !n.exists {
		return nil, err
	}
	return &Location{Step: Step{OID: r.OID}}, nil
}

// follow returns the first reference on the path after the waypoint, nil if there is none.
func (t *nextWaypoint) follow(w *Walk) (*Reference, error) {
	x := referenceTo(t.from.oid)
	for i, keys := range t.search.path.spellings[t.from.depth:] {
		if i == 0 {
			keys = []any{t.key}
		}
		child, _, err := w.child(x, keys)
		if child.in == nil || err != nil {
			return nil, err
		}
		if r, ok := child.Reference(); ok {
			t.depth = t.from.depth + i + 1
			return &r, nil
		}
		x = child
	}
	return nil, nil
}
