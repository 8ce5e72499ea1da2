package inventory

import (
	"cmp"
	"context"

	"zodbrepl/filestorage"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/graph"
)

// departure is how an item has left its container, and has taken along all below it.
type departure struct {
	browse.Item
	removal *filestorage.Transaction // nil: it is between two files
}

// sighting is an item in a view.
type sighting struct {
	browse.Item
	view graph.View
	// departure follows the view. It is that of the item or of one of its folders; nil: there is none.
	departure *departure

	state     graph.Value
	key       itemKey
	isPresent bool // a container has it at the moment of the request
	isNew     bool // no later file has it
	isLatest  bool // no sighting in this file was of a later view
}

// hasLeft reports whether the item itself has left its container.
func (s sighting) hasLeft() bool { return s.departure != nil && s.departure.OID == s.OID }

// scriptName returns how restore_item.py selects what has departed: the item, or its folder. "": it cannot restore it.
func (w *removalWalk) scriptName(ctx context.Context, s sighting) string {
	d := s.departure
	x, err := s.view.Walk(ctx).Object(d.OID)
	if err != nil || !browse.IsRestorable(s.view, x) {
		return ""
	}
	if _, isBack := w.uids.holder(x.UID()); isBack { // the folder was restored without the item
		d = &departure{Item: s.Item}
	}
	return browse.ScriptName(d.Path, d.OID, d.Path != "" && s.view.Leads(ctx, graph.Typable(d.Path), d.OID))
}

// visit searches an item and all below it. mustBeKnown: a later file has its container, and so has the item too,
// unless it was removed between the two files.
func (w *removalWalk) visit(ctx context.Context, s sighting, mustBeKnown bool, depth int) {
	if ctx.Err() != nil || !s.hasLeft() && w.isQuiet(s.view, s.OID) {
		return
	}
	w.visits++
	if w.Count != nil && w.visits%4096 == 0 {
		w.Count(w.visits, max(w.visits+1, int64(s.view.Slots())))
	}

	err := w.examine(ctx, &s)
	if err == nil && depth > browse.MaxDepth {
		err = browse.ErrTooDeep
	}
	if err != nil {
		w.Answer.AddProblem(s.Path, err)
		return
	}
	if mustBeKnown && s.isNew && !s.hasLeft() {
		s.departure = &departure{Item: s.Item}
	}
	w.listener.see(ctx, s)
	if !s.isLatest || s.hasLeft() && s.isPresent {
		return
	}

	mark := 2 * s.view.End()
	if s.isNew {
		mark++
	}
	w.visited.Set(s.OID, mark)
	s.Path = w.lastPath(s)
	hadMembers := w.visitMembers(ctx, s, depth)
	if hadMembers || depth == 0 || w.isZope && s.state.IsContainer() { // without Zope, any item may be a container
		w.noteFolder(s)
	}
}

// examine reads the state of an item, and adds what the search knows of it.
func (w *removalWalk) examine(ctx context.Context, s *sighting) (err error) {
	s.state, err = s.view.Walk(ctx).Object(s.OID)
	if err != nil {
		return err
	}

	isGarbage := s.view.End() < w.file.End() && w.items != nil && !w.isSurveyed(s.OID)
	key, item, isKnown := w.recognize(s.view, s.state, isGarbage)
	if !isKnown {
		w.remember(key, s.view, s.state, false)
		w.visited.Set(s.OID, 1)
	}

	mark, _ := w.visited.Get(s.OID)
	s.key = key
	s.isPresent = item.isPresent
	s.isNew = mark%2 == 1 && s.Path != "/"
	s.isLatest = s.view.End() > mark/2
	return nil
}

// visitMembers visits the members that an item has in its view, and those that it has lost before. It reports
// whether there are any.
func (w *removalWalk) visitMembers(ctx context.Context, folder sighting, depth int) (hadMembers bool) {
	child := func(m graph.Member) browse.Item {
		name := browse.NameOf(m)
		return browse.Item{Name: name, Path: graph.Join(cmp.Or(folder.Path, w.Answer.Name()), name), OID: m.OID}
	}
	if folder.isPresent { // it had left the folder that is gone
		folder.departure = nil
	}

	v := folder.view
	w.Answer.WarnOfUnlisted(ctx, v, folder.Path, folder.OID, w.isZope)
	for m, err := range v.Members(ctx, folder.OID, w.isZope) {
		w.Answer.AddProblem(folder.Path, err)
		hadMembers = true
		if err == nil && !w.isQuiet(v, m.OID) && v.Contains(ctx, folder.OID, m, w.isZope) && !folder.isBelow(m.OID) {
			member := sighting{Item: child(m), view: v, departure: folder.departure}
			w.visit(ctx, member, w.round > 1 && !folder.isNew, depth+1)
		}
	}
	if w.isZope && !folder.state.IsContainer() {
		return hadMembers
	}

	for m, err := range v.FormerMembers(ctx, folder.OID, w.isZope, w.Since) {
		w.Answer.AddProblem(folder.Path, err)
		if err == nil && m.View.Contains(ctx, folder.OID, m.Member, w.isZope) {
			left := &departure{Item: child(m.Member), removal: &m.Removal}
			w.visit(ctx, sighting{Item: left.Item, view: m.View, departure: left}, false, depth+1)
			hadMembers = true
		}
	}
	return hadMembers
}

// isBelow reports whether an item has departed with an object, or is that object.
func (s sighting) isBelow(oid filestorage.OID) bool {
	return s.departure != nil && s.departure.OID == oid
}
