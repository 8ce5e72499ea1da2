package browse

import (
	"cmp"
	"context"
	"fmt"

	"zodbrepl/filestorage"
	"zodbrepl/internal/browse/graph"
	"zodbrepl/internal/browse/timeline"
	"zodbrepl/internal/fault"
)

// maxDepth is the limit of folders within folders, also for Dump.
const maxDepth = 100

var errTooDeep = fault.New(nil, "folders are nested more than %d times", maxDepth).Remedy("give a longer path")

// removalWalk determines which items a history has lost below the object of a request. It reads the earlier chains
// until it has a history without a pack, back to Since.
type removalWalk struct {
	*search
	listener removalListener
	// knownSince is the transaction before which no removal is known; 0: all that were asked for are.
	knownSince filestorage.TID
	known      knownItems

	// The other fields are of the file that is being read.
	file    *timeline.File
	round   int  // its number, from 1 on
	mayGoOn bool // an earlier file may follow
	isZope  bool
	visits  int64
	// visited has for each item twice the end of the last view in which it was searched, plus 1 if it is new.
	visited filestorage.Index
	// listed has for members the position of the last transaction of those in parsed that has written their entry.
	listed, parsed filestorage.Index
	// items is the Map of the file; nil: it has none. isEventful is true for an object of it that has changed, or is
	// not known, and for all on which that hangs.
	items      *graph.Map
	isEventful []bool
}

// removalListener makes an answer of what a removalWalk sees.
type removalListener interface {
	// watch may add to the options of the first file's Map. found is nil if that file does not have the object.
	watch(o *graph.MapOptions, found *graph.Found)
	// see gets each item that is lost, in any order, and some others. It may get an item in several states.
	see(context.Context, sighting)
	// endFile follows the last sighting in a file, also after an error. It returns false to end the search.
	endFile(context.Context) (more bool, err error)
}

// departure is how an item has left its container, and has taken along all below it.
type departure struct {
	Item
	removal *filestorage.Transaction // nil: it is between two files
}

// sighting is an item in a view.
type sighting struct {
	Item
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

// hasParent reports whether the item is known to refer to its container.
func (s sighting) hasParent() bool {
	parent, _ := s.state.Item("__parent__")
	registry, _ := s.state.Item(graph.Utilities) // of a subsite
	return parent.V != nil || registry.V != nil
}

func newRemovalWalk(r Request, a *Answer, listener removalListener) *removalWalk {
	w := &removalWalk{search: newSearch(r, a), listener: listener}
	w.goesOn = true
	return w
}

func (w *removalWalk) run(ctx context.Context) error {
	return w.each(ctx, func(f *timeline.File, found *graph.Found) (more bool, err error) {
		return w.useFile(ctx, f, found)
	})
}

// end returns knownSince, and notes in the answer why the search has ended there.
func (w *removalWalk) end(ctx context.Context) filestorage.TID {
	if w.knownSince != 0 && ctx.Err() == nil {
		w.answer.warn("removals before %s are not known: %s", tidText(w.knownSince), w.whyNoEarlier(ctx))
	}
	return w.knownSince
}

func (w *removalWalk) useFile(ctx context.Context, f *timeline.File, found *graph.Found) (more bool, err error) {
	packedTo, err := f.PackedTo(ctx, w.Since)
	if err != nil {
		return false, err
	}
	// Another copy may have a later state, or one that a failover has abandoned. Its items were not removed.
	isOfOtherCopy := fmt.Sprint(f.Repository) != fmt.Sprint(w.Repository)
	if isOfOtherCopy && w.isFound && found == nil && packedTo >= w.knownSince {
		return true, nil
	}

	w.file = f
	w.round++
	w.mayGoOn = (packedTo != 0 || !w.isFound) && (w.Repository != nil || w.Others != nil)
	w.visits = 0
	w.visited, w.listed, w.parsed = filestorage.Index{}, filestorage.Index{}, filestorage.Index{}

	unread := w.read(ctx, found)
	more, err = w.listener.endFile(ctx)
	if err = cmp.Or(unread, err, ctx.Err()); err != nil {
		return false, err
	}

	if last, _, err := f.Last(); err == nil && last.TID < w.knownSince {
		w.answer.warn("no backup here has the changes between %s and %s", tidText(last.TID), tidText(w.knownSince))
	}
	w.knownSince = packedTo
	return more && packedTo != 0, nil
}

// read searches the object of the request in the file, and each other object that had its path.
func (w *removalWalk) read(ctx context.Context, found *graph.Found) error {
	if found != nil {
		found = w.withPath(ctx, found)
		w.isZope = found.IsZope
	}
	err := w.survey(ctx, found)
	if found == nil && w.isFound && err == nil {
		found, err = w.findAgain(ctx)
	}

	for found != nil && err == nil {
		w.isZope = found.IsZope
		top := sighting{Item: itemAt(found), view: found.View}
		if found.Removal != nil {
			top.departure = &departure{Item: top.Item, removal: found.Removal}
		}
		w.visit(ctx, top, w.round > 1, 0)
		if found.Path == "" || found.Path == "/" {
			break
		}
		found, err = found.Predecessor(ctx)
	}
	return err
}

// findAgain returns the object of the request in an earlier file, nil if that does not have it.
func (w *removalWalk) findAgain(ctx context.Context) (*graph.Found, error) {
	found, err := w.file.Newest(ctx, w.name.Target())
	if found == nil || err != nil || found.Path != "" {
		return found, err
	}

	x, err := found.View.Walk(ctx).Object(found.OID)
	if err != nil {
		return nil, err
	}
	if _, _, isKnown := w.recognize(found.View, x, false); !isKnown { // another object had the oid
		return nil, nil
	}
	return found, nil
}

// visit searches an item and all below it. mustBeKnown: a later file has its container, and so has the item too, unless
// it was removed between the two files.
func (w *removalWalk) visit(ctx context.Context, s sighting, mustBeKnown bool, depth int) {
	if ctx.Err() != nil || !s.hasLeft() && w.isQuiet(s.view, s.OID) {
		return
	}
	w.visits++
	if w.Count != nil && w.visits%4096 == 0 {
		w.Count(w.visits, max(w.visits+1, int64(s.view.Slots())))
	}

	err := w.examine(ctx, &s)
	if err == nil && depth > maxDepth {
		err = errTooDeep
	}
	if err != nil {
		w.answer.problem(s.Path, err)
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
	w.visitMembers(ctx, s, depth)
}

// examine reads the state of an item, and adds what the search knows of it.
func (w *removalWalk) examine(ctx context.Context, s *sighting) (err error) {
	s.state, err = s.view.Walk(ctx).Object(s.OID)
	if err != nil {
		return err
	}

	isGarbage := s.view.End() < w.file.End() && !w.isSurveyed(s.OID)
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

// visitMembers visits the members that an item has in its view, and those that it has lost before.
func (w *removalWalk) visitMembers(ctx context.Context, folder sighting, depth int) {
	child := func(m graph.Member) Item {
		name := nameOf(m)
		return Item{Name: name, Path: graph.Join(cmp.Or(folder.Path, w.answer.Name()), name), OID: m.OID}
	}
	if folder.isPresent { // it had left the folder that is gone
		folder.departure = nil
	}

	v := folder.view
	w.answer.warnOfUnlisted(ctx, v, folder.Path, folder.OID, w.isZope)
	for m, err := range v.Members(ctx, folder.OID, w.isZope) {
		w.answer.problem(folder.Path, err)
		if err == nil && v.Contains(ctx, folder.OID, m, w.isZope) && !folder.isBelow(m.OID) {
			member := sighting{Item: child(m), view: v, departure: folder.departure}
			w.visit(ctx, member, w.round > 1 && !folder.isNew, depth+1)
		}
	}
	if w.isZope && !folder.state.IsContainer() {
		return
	}

	for m, err := range v.FormerMembers(ctx, folder.OID, w.isZope, w.Since) {
		w.answer.problem(folder.Path, err)
		if err == nil && m.View.Contains(ctx, folder.OID, m.Member, w.isZope) {
			left := &departure{Item: child(m.Member), removal: &m.Removal}
			w.visit(ctx, sighting{Item: left.Item, view: m.View, departure: left}, false, depth+1)
		}
	}
}

// isBelow reports whether an item has departed with an object, or is that object.
func (s sighting) isBelow(oid filestorage.OID) bool {
	return s.departure != nil && s.departure.OID == oid
}

// isBeforePeriod reports whether a departure is known to be no later than Since.
func (w *removalWalk) isBeforePeriod(d *departure) bool {
	return d.removal != nil && d.removal.TID <= w.Since
}

// wasMovedOut reports whether a departure has only moved an item out of the folder that is searched.
func (w *removalWalk) wasMovedOut(d *departure) bool {
	if d.removal == nil || w.answer.Path == "/" {
		return false
	}

	t := *d.removal
	if _, isParsed := w.parsed.Get(filestorage.OID(t.Pos)); !isParsed {
		w.parsed.Set(filestorage.OID(t.Pos), 1)
		w.answer.problem("", w.file.WrittenMembers(t, func(m graph.Member) {
			pos, _ := w.listed.Get(m.OID)
			w.listed.Set(m.OID, max(pos, t.Pos))
		}))
	}
	pos, _ := w.listed.Get(d.OID)
	return pos >= t.Pos
}
