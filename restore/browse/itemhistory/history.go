package itemhistory

import (
	"context"
	"errors"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/content"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/statediff"
	"zodbrepl/restore/browse/timeline"
)

// Result is an object with its revisions.
type Result struct {
	browse.Object
	Revisions []Revision `json:"revisions,omitempty"`
	// IsLastChangeFinal reports that no further revision of a history can correct the last change of the item.
	IsLastChangeFinal bool `json:"-"`
}

// Revision is a transaction that has written an object or one of its parts.
type Revision struct {
	browse.Change
	Kind string `json:"revision_kind"` // browse.Created, Changed or Unknown
	// Changed are the first attributes that differ from the revision before.
	Changed []string `json:"changed_attributes"`
	// ReviewState is the state to which a transition of a workflow has led; "": the revision has none.
	ReviewState string `json:"review_state,omitempty"`
	// IsAfterGap reports that no backup has the state just before it: there may have been further revisions.
	IsAfterGap bool `json:"is_after_gap"`
	// At is a recovery point that has this revision. It is the tid, unless only a packed file has the revision.
	At   filestorage.TID `json:"whole_at_tid"`
	Diff *Diff           `json:"revision_diff,omitempty"` // see Options.WithDiff
}

const maxRevisions = 5000

// Options say how Read reports revisions.
type Options struct {
	// WithDiff gives each revision a Diff. Only Each gets that: all of them together may not fit into memory.
	WithDiff bool
	// Each gets the answer so far, and the next revisions that are final. It is called before the search leaves a
	// file, even without revisions, and with WithDiff after each revision. May be nil.
	Each func(*Result, []Revision) error
}

// Read returns the revisions of an object, the last one first, and passes on each as soon as it is known. It reads
// earlier chains until it has the creation, or all after Since.
func Read(ctx context.Context, r browse.Request, options Options) (o Result, err error) {
	r.UsesIndex = true
	s := browse.NewSearch(r, &o.Answer)
	s.GoesOn = true
	h := &history{Result: &o, Options: options, search: s}

	err = s.EachFile(ctx, func(f *timeline.File, found *graph.Found) (more bool, err error) {
		switch {
		case found != nil:
			if c := o.Describe(ctx, f, found); c != nil {
				h.identity, h.isZope = found.View.Identity(c.Value), found.IsZope
			}
			more, err = h.follow(ctx, f, found.View)
		case o.Revisions == nil:
			return true, nil
		default:
			more, err = h.resume(ctx, f)
		}
		if more && err == nil {
			err = h.passOn(len(o.Revisions) - 1) // the next file completes the oldest one
		}
		return more, err
	})
	if err != nil {
		return o, err
	}

	if n := len(o.Revisions); n > 0 && o.Revisions[n-1].Kind == browse.Unknown && o.Revisions[n-1].IsAfterGap {
		o.Warn("revisions before %s are not known: %s", browse.TIDText(o.Revisions[n-1].TID), s.WhyNoEarlier(ctx))
	}
	h.isInterrupted = ctx.Err() != nil
	return o, h.passOn(len(o.Revisions))
}

type history struct {
	*Result
	Options
	search   *browse.Search
	identity graph.Identity
	isZope   bool
	isCut    bool    // not all entries are compared
	later    version // of the last revision in the list

	passed        int   // the number of revisions that Each has got
	failed        error // of Each
	isInterrupted bool
}

// passOn reports the revisions before an index, which are final.
func (h *history) passOn(end int) error {
	some := h.Revisions[h.passed:end]
	h.passed = end
	for i, r := range some {
		h.takeLastEdit(r)
		if h.WithDiff && r.Diff == nil {
			some[i].Diff = &Diff{Note: h.whyNoDiff(r)}
		}
	}

	if h.Each != nil && h.failed == nil {
		h.failed = h.Each(h.Result, some)
	}
	for i := range some {
		some[i].Diff = nil
	}
	return h.failed
}

// takeLastEdit corrects the last change of the item: earlier chains may have an edit that a pack removed.
func (o *Result) takeLastEdit(r Revision) {
	switch {
	case o.IsLastChangeFinal:
	case r.Kind == browse.Unknown || r.IsAfterGap:
		o.IsLastChangeFinal = true
	case r.Kind == browse.Created || !content.IsVisit(r.Changed):
		o.IsLastChangeFinal = true
		o.CorrectLastEdit(&r.Change)
	}
}

// resume continues in an earlier file, unless a pack has removed the same states from that.
func (h *history) resume(ctx context.Context, f *timeline.File) (more bool, err error) {
	oldest := &h.Revisions[len(h.Revisions)-1]
	v, ok, err := f.UpTo(ctx, oldest.TID-1)
	if !ok {
		return true, err
	}
	if v.End() < f.End() {
		next, err := f.File().TransactionAt(v.End())
		if err != nil {
			return false, err
		}
		if next.TID == oldest.TID {
			oldest.IsAfterGap, oldest.At = false, oldest.TID
		}
	}
	isOther, err := h.isOtherObject(ctx, v, oldest.IsAfterGap)
	if isOther || err != nil {
		return false, err
	}
	return h.follow(ctx, f, v)
}

// isOtherObject reports whether another object has the oid in an earlier file. That is possible only before a gap.
func (h *history) isOtherObject(ctx context.Context, v graph.View, isBeforeGap bool) (bool, error) {
	x, err := v.Walk(ctx).Object(h.OID)
	if err != nil { // follow reports it
		return false, nil
	}

	later := h.identity
	h.identity = v.Identity(x)
	if !isBeforeGap || later.First == 0 {
		return false, nil
	}
	isSame, err := v.IsSame(ctx, x, later)
	return !isSame, err
}

// follow lists the revisions from a view back to the pack.
func (h *history) follow(ctx context.Context, f *timeline.File, v graph.View) (more bool, _ error) {
	for {
		earlier, newest, err := h.readVersion(ctx, f, v)
		if errors.Is(err, graph.ErrMissing) {
			h.noteCreation()
			h.notePredecessor(ctx, v)
			return false, nil
		} else if err != nil {
			return false, err
		}

		err = h.compareWith(earlier)
		if err != nil || newest.TID <= h.search.Since {
			return false, err
		}
		if len(h.Revisions) == maxRevisions {
			return false, fault.New(nil, "only the last %d revisions are listed", maxRevisions).
				Remedy("for the earlier ones, give --at before:%s", h.oldest().TID)
		}
		h.showProgress(f, v)

		t, err := f.File().TransactionAt(int64(newest.TxnPos))
		if err != nil {
			return false, err
		}
		r, ok := Revision{Change: h.ChangeOf(t), Kind: browse.Unknown, At: t.TID}, false
		if v, ok = v.Before(t); !ok {
			r.IsAfterGap = true
			r.At, err = f.PackedTo(ctx, 0)
		}
		h.later.at.TID = r.At // people know this tid from the list
		if h.Revisions = append(h.Revisions, r); !ok {
			return true, err
		}
	}
}

// oldest returns the last revision in the list, nil if there is none.
func (h *history) oldest() *Revision {
	if len(h.Revisions) == 0 {
		return nil
	}
	return &h.Revisions[len(h.Revisions)-1]
}

// noteCreation completes the oldest revision, before which the object is missing.
func (h *history) noteCreation() {
	if r := h.oldest(); r != nil && !r.IsAfterGap {
		r.Kind = browse.Created
		r.Diff = h.diff(version{state: &statediff.State{}})
	}
}

// compareWith completes the oldest revision with the version before it.
func (h *history) compareWith(earlier version) error {
	r := h.oldest()
	if earlier.digests != nil && h.later.digests != nil {
		r.Kind, r.Changed = browse.Changed, browse.DifferentAttributes(earlier.digests, h.later.digests)
		r.ReviewState = h.later.reviewStates.Since(earlier.reviewStates)
		if r.Changed == nil && h.isCut {
			r.Kind = browse.Unknown
		} else {
			r.Diff = h.diff(earlier)
		}
	}
	h.later = earlier

	if r == nil || !h.WithDiff {
		return nil
	}
	return h.passOn(len(h.Revisions))
}

// revisionsPerStep is the number of revisions between two reports of progress.
const revisionsPerStep = 100

// showProgress reports how far back in a file the search has come.
func (h *history) showProgress(f *timeline.File, v graph.View) {
	if h.search.Progress != nil && (len(h.Revisions)+1)%revisionsPerStep == 0 {
		h.search.Progress(f.End()-v.End(), f.End())
	}
}

// notePredecessor says if another object had the path up to a view, as after an import.
func (h *history) notePredecessor(ctx context.Context, v graph.View) {
	if h.Path == "" || h.Path == "/" {
		return
	}
	earlier, err := (&graph.Found{Location: graph.Location{Step: graph.Step{OID: h.OID, Path: h.Path}}, View: v}).
		Predecessor(ctx)
	if h.AddProblem("", err); earlier != nil {
		last, _, _ := earlier.View.Last() // the search has come by it
		h.Warn("another object had this path before; for its history, give --at %s", last.TID)
	}
}
