package inventory

import (
	"cmp"
	"context"
	"fmt"

	"zodbrepl/filestorage"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/timeline"
)

// removalWalk determines which items a history has lost below the object of a request. It reads the earlier chains
// until it has a history without a pack, back to Since.
type removalWalk struct {
	*browse.Search
	listener removalListener
	// knownSince is the transaction before which no removal is known; 0: all that were asked for are.
	knownSince filestorage.TID
	past       timeline.Past
	known      knownItems
	uids       presentUIDs
	folders    map[itemKey]knownFolder
	isZope     bool
	round      int // the number of the file that is being read, from 1 on
	walkedFile
}

// walkedFile is what a removalWalk keeps only while it reads a file.
type walkedFile struct {
	file    *timeline.File
	mayGoOn bool // an earlier file may follow
	isFirst bool // no later file has the object of the request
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

func newRemovalWalk(r browse.Request, a *browse.Answer, listener removalListener) *removalWalk {
	w := &removalWalk{Search: browse.NewSearch(r, a), listener: listener, folders: map[itemKey]knownFolder{}}
	w.GoesOn = true
	return w
}

func (w *removalWalk) run(ctx context.Context) error {
	return w.EachFile(ctx, func(f *timeline.File, found *graph.Found) (more bool, err error) {
		return w.useFile(ctx, f, found)
	})
}

// end returns knownSince, and notes in the answer why the search has ended there.
func (w *removalWalk) end(ctx context.Context) filestorage.TID {
	if w.knownSince != 0 && ctx.Err() == nil {
		w.Answer.Warn("removals before %s are not known: %s", browse.TIDText(w.knownSince), w.WhyNoEarlier(ctx))
	}
	return w.knownSince
}

func (w *removalWalk) useFile(ctx context.Context, f *timeline.File, found *graph.Found) (more bool, err error) {
	isEarlier := w.IsFound() && found == nil
	if isEarlier { // an item of an abandoned or a later state was not removed
		f, err = w.past.Trim(ctx, f)
	}
	if f == nil {
		return err == nil, err
	}

	packedTo, err := f.PackedTo(ctx, w.Since)
	if err != nil {
		return false, err
	}
	isOfOtherCopy := fmt.Sprint(f.Repository) != fmt.Sprint(w.Repository)
	if isOfOtherCopy && isEarlier && packedTo >= w.knownSince { // it may be abandoned, and reaches no further back
		return true, nil
	}

	w.round++
	w.file = f
	w.isFirst = found != nil
	w.mayGoOn = (packedTo != 0 || !w.IsFound()) && (w.Repository != nil || w.Others != nil)
	defer func() { w.walkedFile = walkedFile{} }() // its index and its Map take most of the memory

	unread := w.read(ctx, found)
	more, err = w.listener.endFile(ctx)
	if err = cmp.Or(unread, err, ctx.Err()); err != nil {
		return false, err
	}

	last, _, err := f.Last()
	if err != nil {
		return false, err
	}
	if last.TID < w.knownSince {
		w.Answer.Warn("no backup here has the changes between %s and %s", browse.TIDText(last.TID),
			browse.TIDText(w.knownSince))
	}
	w.knownSince = min(packedTo, cmp.Or(w.knownSince, packedTo)) // an abandoned chain may be packed further

	mayBeAbandoned := isOfOtherCopy && !w.past.Reaches(last.TID) // then it must not trim the chain that fills the gap
	if w.mayGoOn && packedTo != 0 && !mayBeAbandoned {
		err = w.past.Add(ctx, f)
	}
	return more && packedTo != 0, err
}

// read searches the object of the request in the file, and each other object that had its path.
func (w *removalWalk) read(ctx context.Context, found *graph.Found) error {
	if found != nil {
		found = w.WithPath(ctx, found)
		w.isZope = found.IsZope
	}
	err := w.survey(ctx, found)
	if _, isOID := w.Name.Target().(graph.OID); found == nil && w.IsFound() && !isOID && err == nil {
		found, err = w.file.Newest(ctx, w.Name.Target())
	}

	for found != nil && err == nil {
		w.isZope = found.IsZope
		top := sighting{Item: browse.ItemAt(found), view: found.View}
		if found.Removal != nil {
			top.departure = &departure{Item: top.Item, removal: found.Removal}
		}
		w.visit(ctx, top, w.round > 1, 0)
		if found.Path == "" || found.Path == "/" {
			break
		}
		found, err = found.Predecessor(ctx)
	}

	if err == nil {
		w.visitKnownFolders(ctx)
	}
	return err
}

// isBeforePeriod reports whether a departure is known to be no later than Since.
func (w *removalWalk) isBeforePeriod(d *departure) bool {
	return d.removal != nil && d.removal.TID <= w.Since
}

// wasMovedOut reports whether a departure has only moved an item out of the folder that is searched.
func (w *removalWalk) wasMovedOut(d *departure) bool {
	if d.removal == nil || w.Answer.Path == "/" {
		return false
	}

	t := *d.removal
	if _, isParsed := w.parsed.Get(filestorage.OID(t.Pos)); !isParsed {
		w.parsed.Set(filestorage.OID(t.Pos), 1)
		w.Answer.AddProblem("", w.file.WrittenMembers(t, func(m graph.Member) {
			pos, _ := w.listed.Get(m.OID)
			w.listed.Set(m.OID, max(pos, t.Pos))
		}))
	}
	pos, _ := w.listed.Get(d.OID)
	return pos >= t.Pos
}
