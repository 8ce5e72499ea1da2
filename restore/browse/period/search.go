package period

import (
	"cmp"
	"context"
	"errors"

	"zodbrepl/filestorage"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/content"
	"zodbrepl/restore/browse/graph"
)

// workSearch compares the items at the end of a period with those at its beginning. It reads the period in windows,
// one for each file, the newest first:
//
//	     since                 a pack               a pack      the end
//	-------|---------------------|--------------------|-----------|
//	         an earlier chain       the last chain       Data.fs
//
// A pack keeps the tid of each current record. So the first window shows all items and containers that the period can
// have changed, and the others only take these further back. Nothing that is kept between two windows refers to
// a file.
type workSearch struct {
	browse.Request
	answer *browse.Answer
	isZope bool
	window
	windows int // that were begun

	all  []*workItem
	open map[filestorage.OID]*workItem // those that exist at the end of the window
	// present has 1 for each item at the end of the period, and 0 if it is known to be newer than the window.
	present    filestorage.Index
	activity   *graph.Activity // of the first window
	departures departures

	scope
	users       browse.UserFilter
	limit, rows int
	unseen      int // items with changes that may not be seen
	visited     int64
}

// window is the part of a period whose transactions one file has unpacked.
type window struct {
	begin, end graph.View
	lastTID    filestorage.TID // of end
	packedTo   filestorage.TID // the last transaction of begin; 0: begin is where the period begins
	// hasGap reports that no file has the transactions between this window and the one that was read before it.
	hasGap bool
	origin browse.Origin
}

func newWindow(ctx context.Context, end graph.View, since filestorage.TID) (window, error) {
	last, _, err := end.Last()
	if err != nil {
		return window{}, err
	}
	begin, isKept, err := end.UpTo(ctx, since)
	w := window{begin: begin, end: end, lastTID: last.TID}
	if isKept || err != nil {
		return w, err
	}

	packed, _, err := begin.Last()
	w.packedTo = packed.TID
	return w, err
}

// workItem is what a search knows of an item that may have changed, or that has such an item below it.
type workItem struct {
	oid      filestorage.OID
	place                   // its last one; zero until that is needed
	identity graph.Identity // at the beginning of the last window; zero: it cannot be read
	// isVisited reports that its last state was searched for members, and isGone that the period ends without it.
	isVisited, isGone bool

	row     *ChangedItem // its last state, and the edits so far; nil: it was not examined
	edits   *edits       // nil: it was not written, or is gone
	members []member     // of its last state, for the earlier windows
	// isFolder reports that the earlier windows are searched for the members that it has lost.
	isFolder bool
	isSite   bool // it is a Plone site that restore_item.py can revert
	moves
	scoped
}

// place is a name in a container. The top has neither.
type place struct {
	folder *workItem
	name   string
}

func (p place) path() string {
	if p.folder == nil {
		return "/"
	}
	return graph.Join(p.folder.path(), p.name)
}

// newWorkSearch returns a search of all items, which describes at most limit of them.
func newWorkSearch(r browse.Request, a *browse.Answer, limit int) *workSearch {
	return &workSearch{Request: r, answer: a, limit: limit, open: map[filestorage.OID]*workItem{},
		users: browse.UserFilter{Name: r.User}}
}

// item returns the item that has an oid in the window.
func (s *workSearch) item(oid filestorage.OID) *workItem {
	if s.open[oid] == nil {
		s.open[oid] = &workItem{oid: oid}
		s.all = append(s.all, s.open[oid])
	}
	return s.open[oid]
}

func (s *workSearch) isPresent(oid filestorage.OID) bool {
	is, _ := s.present.Get(oid)
	return is == 1
}

// fails reports whether there is an error, and notes it unless the search has been ended.
func (s *workSearch) fails(ctx context.Context, it *workItem, err error) bool {
	if err != nil && ctx.Err() == nil {
		s.answer.AddProblem(it.path(), err)
	}
	return err != nil
}

// read searches the next window.
func (s *workSearch) read(ctx context.Context, w window) error {
	err := s.enter(ctx, w)
	if err != nil {
		return err
	}
	return s.search(ctx)
}

// enter begins the next window.
func (s *workSearch) enter(ctx context.Context, w window) error {
	s.window = w
	s.windows++
	if !w.hasGap {
		return nil
	}
	return s.closeCreatedInGap(ctx)
}

// search reads the window that was entered.
func (s *workSearch) search(ctx context.Context) error {
	find := s.goBack
	if s.windows == 1 {
		find = s.visitTop
	}
	err := find(ctx)
	if err != nil {
		return err // an item that has left its container may be in one that was not visited
	}

	err = s.followDepartures(ctx)
	if err != nil {
		return err
	}
	err = s.examineDeferred(ctx)
	if err != nil || s.packedTo == 0 {
		return err
	}
	return s.closeCreated(ctx)
}

func (s *workSearch) visitTop(ctx context.Context) error {
	top, err := s.end.Locate(ctx, graph.NewPath("/"))
	if top == nil || err != nil {
		return cmp.Or(err, errors.New("the database has no root"))
	}
	s.isZope = top.IsZope

	s.activity, err = s.end.ActivityAfter(ctx, s.Since, s.isZope, s.Count)
	if err != nil {
		return err
	}
	defer func() { s.activity = nil }()
	for oid := range s.activity.Items {
		s.present.Set(oid, 1)
	}

	it := s.item(top.OID)
	it.isBelow = it.isBelow || !s.isRestricted
	return s.visit(ctx, it, 0)
}

// visit examines an item of the last state, and all below it that are not quiet.
func (s *workSearch) visit(ctx context.Context, it *workItem, depth int) error {
	it.isVisited = true
	s.advance()

	x, err := s.end.Walk(ctx).Object(it.oid)
	if err == nil && depth > browse.MaxDepth {
		err = browse.ErrTooDeep
	}
	if s.fails(ctx, it, err) || s.isCatalog(ctx, it, x) {
		return ctx.Err()
	}
	it.isSite = s.isZope && browse.IsRevertibleSite(s.end, x)
	if it.isBelow && x.MayHaveUnlisted() {
		s.answer.WarnOfUnlisted(ctx, s.end, it.path(), it.oid, s.isZope)
	}

	err = s.examine(ctx, it, s.end)
	if err != nil || s.isZope && !x.IsContainer() {
		return cmp.Or(err, ctx.Err())
	}

	members := s.track(ctx, it, s.end)
	for _, m := range members {
		s.present.Set(m.oid, 1)
	}
	return s.findArrivals(ctx, it, members, func(child *workItem) error {
		if child.isVisited {
			return nil
		}
		return s.visit(ctx, child, depth+1)
	})
}

// isCatalog reads the parts of an item only if its state x does not show that it is none.
func (s *workSearch) isCatalog(ctx context.Context, it *workItem, x graph.Value) bool {
	_, hasIndexes := x.Item("_catalog")
	if !hasIndexes {
		return false
	}
	c, err := content.Read(s.end.Walk(ctx), it.oid, s.isZope, content.Direct)
	return err == nil && c.IsCatalog()
}

// progressItems is how many items are visited between two reports of progress.
const progressItems = 1024

func (s *workSearch) advance() {
	s.visited++
	if s.Count != nil && s.visited%progressItems == 0 {
		s.Count(s.visited, max(s.visited+1, int64(s.present.Len())))
	}
}

// goBack takes the items that the later windows have found through this one.
func (s *workSearch) goBack(ctx context.Context) error {
	for _, it := range s.all { // not those that it adds: they were not written, and have lost no member
		if s.open[it.oid] != it {
			continue
		}
		s.advance()

		s.resumeEdits(ctx, it)
		if !it.isFolder {
			continue
		}
		s.findDepartures(ctx, it, s.end, it.members)
		if s.hasGap {
			s.findDeparturesInGap(ctx, it)
		}
		if it.isGone {
			continue
		}

		err := s.findArrivals(ctx, it, it.members, func(child *workItem) error {
			if !child.hasArrived {
				return nil
			}
			return s.examine(ctx, child, s.end)
		})
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}
