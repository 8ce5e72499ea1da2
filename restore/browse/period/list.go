package period

import (
	"cmp"
	"context"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/timeline"
)

// Listing is the result of List.
type Listing struct {
	browse.Answer
	*Span
	// Since is the transaction before which changes may be missing; 0: all that were asked for are known.
	Since    filestorage.TID `json:"known_since_tid,omitzero"`
	Reversal Reversal        `json:"-"`
}

// Span has the items that were changed after the tid After, and up to the last transaction of its Listing.
type Span struct {
	Changed []ChangedItem   `json:"changed_items,omitzero"`
	After   filestorage.TID `json:"since_tid,omitzero"`
}

// maxChanges is how many items List lists. It is a variable for tests.
var maxChanges = 20_000

// List lists the items that were created, changed, moved or deleted after Request.Since: all of them, or those that
// are or were below the object of the request. It reads the earlier chains until it has the state at Since.
// With Request.User, a row has only the actions of that account, and those whose transaction is not known.
//
// It calls each with every row once, in sorted batches: before it reads another file, with the creations and deletions
// that it has found, and at its end with the rest. The result has all rows.
func List(ctx context.Context, r browse.Request, each func(*Listing, []ChangedItem) error) (Listing, error) {
	r.UsesIndex = !r.IsExact // an index file has the end of Data.fs, and makes all that was written up to there active
	q := newChangeSearch(r, each)
	err := q.top.EachFile(ctx, func(f *timeline.File, _ *graph.Found) (bool, error) { return q.read(ctx, f) })
	if err == nil && q.work.isRestricted && q.work.target == nil {
		err = q.whyNoTarget(ctx)
	}
	if err != nil {
		return Listing{}, err
	}

	if q.reached != 0 && !q.isCut && ctx.Err() == nil {
		q.AddProblem("", fault.New(nil, "transactions before %s are not known, so the list is complete only from "+
			"there: %s", browse.TIDText(q.reached), q.top.WhyNoEarlier(ctx)))
	}
	q.Since = cmp.Or(q.Since, q.reached)
	q.Changed = q.work.changedItems(func(*workItem) bool { return true })
	if q.Reversal.FirstTID != 0 {
		q.Reversal.Paths = q.work.pathsToRevert(q.Changed)
	}

	err = q.pass(func(*workItem) bool { return true })
	q.work.users.Explain(&q.Answer)
	q.dropOtherLogins()
	return q.Listing, err
}

// changeSearch is one call of List.
type changeSearch struct {
	Listing
	work *workSearch
	// top opens the files. named finds the object of the request in them, which may be gone at the end of the period.
	top, named *browse.Search

	reached filestorage.TID // the pack at which the last window began; 0: there is none, or it has the whole rest
	isCut   bool            // a window has failed
	each    func(*Listing, []ChangedItem) error
	passed  map[*workItem]bool
}

func newChangeSearch(r browse.Request, each func(*Listing, []ChangedItem) error) *changeSearch {
	q := &changeSearch{each: each, passed: map[*workItem]bool{}}
	q.Span = &Span{After: r.Since}
	q.work = newWorkSearch(r, &q.Answer, maxChanges)
	q.work.isRestricted = r.Path != "" || r.OID != nil

	top := r
	top.Path, top.OID = "/", nil
	q.top = browse.NewSearch(top, &q.Answer)
	q.top.GoesOn = true

	named := r
	named.IsExact = false
	q.named = browse.NewSearch(named, &browse.Answer{})
	return q
}

// read searches a file, and reports whether the period begins before it.
func (q *changeSearch) read(ctx context.Context, f *timeline.File) (more bool, err error) {
	w, isNext, err := q.windowIn(ctx, f)
	if err == nil && isNext {
		err = q.readWindow(ctx, f, w)
	}
	if err != nil {
		q.isCut = true
		return false, err
	}
	if !isNext {
		return true, nil
	}

	q.reached = w.packedTo
	if q.reached == 0 {
		return false, nil
	}
	return true, q.pass((*workItem).isFinal)
}

// windowIn returns the part of the period that a file adds. isNext is false if it adds none.
func (q *changeSearch) windowIn(ctx context.Context, f *timeline.File) (w window, isNext bool, err error) {
	if q.work.windows == 0 {
		w, err = newWindow(ctx, f.View, q.After)
		return w, true, err
	}

	end, ok, err := f.LeadingTo(ctx, q.reached)
	if !ok {
		return w, false, err
	}
	w, err = newWindow(ctx, end, q.After)
	w.hasGap = w.lastTID != q.reached
	return w, w.packedTo != q.reached, err
}

func (q *changeSearch) readWindow(ctx context.Context, f *timeline.File, w window) error {
	w.origin = q.top.OriginOf(f)
	err := q.work.enter(ctx, w)
	if err != nil {
		return err
	}
	q.noteLimits(w)
	if w.packedTo == 0 {
		q.Reversal.FirstTID, err = w.firstTID()
	}

	if err == nil && q.work.isRestricted && q.work.target == nil {
		err = q.findTarget(ctx, *f, w)
	}
	if err != nil || q.work.isRestricted && q.work.target == nil && w.packedTo == 0 {
		return err
	}

	err = q.work.search(ctx)
	if err != nil {
		return err
	}
	q.noteOddTarget()
	return q.work.noteFirstPlaces(ctx)
}

// noteLimits says what a window leaves unknown.
func (q *changeSearch) noteLimits(w window) {
	if !w.hasGap {
		return
	}
	q.Since = cmp.Or(q.Since, q.reached)

	effect := "credits a change to the last user who wrote the item"
	if w.lastTID < q.After {
		effect = "so may have changes from before the period"
	}
	q.AddProblem("", fault.New(nil, "no backup has the transactions between %s and %s, so the list is complete only "+
		"from there: it compares these two states, and %s", browse.TIDText(w.lastTID), browse.TIDText(q.reached),
		effect))
}

// findTarget looks for the object of the request in a window.
func (q *changeSearch) findTarget(ctx context.Context, f timeline.File, w window) error {
	f.View = w.end
	found, err := q.named.FindIn(ctx, &f)
	if found == nil || err != nil {
		return err
	}

	q.work.restrictTo(found)
	q.Path, q.OID = found.Path, found.OID
	if q.named.Name.Note != "" {
		q.Warn("%s", q.named.Name.Note)
	}
	if found.Removal != nil && found.Removal.TID <= q.After {
		q.Warn("%s was removed or moved before this period, by %s", q.Name(), browse.TIDText(found.Removal.TID))
	}
	return nil
}

// noteOddTarget says if the object of the request is a part of an item, below which nothing can be.
func (q *changeSearch) noteOddTarget() {
	target := q.work.target
	if target != nil && q.named.Answer.Removal == nil && q.work.windows == 1 && !target.isVisited &&
		!q.work.isPresent(target.oid) {
		q.Warn("no folder has %s, so no item is below it; show --history lists its own changes", q.Name())
	}
}

// whyNoTarget returns the error about an object that no window had.
func (q *changeSearch) whyNoTarget(ctx context.Context) error {
	q.named.IsExact = q.top.IsExact
	return cmp.Or(ctx.Err(), q.Err(), q.named.NotFound())
}

// isFinal reports whether no earlier window can change the row of an item.
func (it *workItem) isFinal() bool {
	return it.isGone || it.edits != nil && it.edits.kind == browse.Created
}

// pass calls each with the rows of some items, unless it has had them.
func (q *changeSearch) pass(isChosen func(*workItem) bool) error {
	if q.work.isRestricted && q.work.target == nil {
		return nil
	}

	rows := q.work.changedItems(func(it *workItem) bool {
		isNew := isChosen(it) && !q.passed[it]
		if isNew {
			q.passed[it] = true
		}
		return isNew
	})
	return q.each(&q.Listing, rows)
}

// dropOtherLogins keeps the logins of the users that the rows have.
func (q *changeSearch) dropOtherLogins() {
	isListed := map[string]bool{}
	for _, row := range q.Changed {
		for _, user := range row.Users {
			isListed[user] = true
		}
	}
	q.Logins = slices.DeleteFunc(q.Logins, func(l browse.Login) bool { return !isListed[l.User] })
}
