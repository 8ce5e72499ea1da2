package browse

import (
	"context"
	"errors"
	"slices"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/internal/browse/content"
	"zodbrepl/internal/browse/graph"
	"zodbrepl/internal/browse/timeline"
	"zodbrepl/internal/fault"
)

// Revision is a transaction that has written an object or one of its parts.
type Revision struct {
	Change
	Kind string `json:"revision_kind"`
	// Changed are the first attributes that differ from the revision before.
	Changed []string `json:"changed_attributes"`
	// IsAfterGap reports that no backup has the state just before it: there may have been further revisions.
	IsAfterGap bool `json:"is_after_gap"`
	// At is a recovery point that has this revision. It is the tid, unless only a packed file has the revision.
	At filestorage.TID `json:"whole_at_tid"`
}

// The kinds of a Revision.
const (
	Created = "created"
	Changed = "changed"
	Unknown = "unknown" // it, or the revision before it, cannot be read or is not kept
)

const maxRevisions = 5000

// History returns the revisions of an object, the last one first. It reads earlier chains until it has the creation,
// or all after Since.
func History(ctx context.Context, r Request) (o Object, err error) {
	r.UsesIndex = true
	s, h := newSearch(r, &o.Answer), &history{Object: &o, since: r.Since}
	s.goesOn = true
	err = s.each(ctx, func(f *timeline.File, found *graph.Found) (more bool, err error) {
		if found != nil {
			if c := o.readItem(ctx, f, found); c != nil {
				h.identity, h.isZope = found.View.Identity(c.Value), found.IsZope
			}
			return h.follow(ctx, f, found.View)
		} else if o.Revisions == nil {
			return true, nil
		}
		return h.resume(ctx, f)
	})
	if n := len(o.Revisions); n > 0 && o.Revisions[n-1].Kind == Unknown && o.Revisions[n-1].IsAfterGap {
		o.warn("revisions before %s are not known: %s", tidText(o.Revisions[n-1].TID), s.whyNoEarlier(ctx))
	}
	o.takeLastEditFromRevisions()
	return o, err
}

// takeLastEditFromRevisions corrects the last change of the item: earlier chains may have an edit that a pack removed.
func (o *Object) takeLastEditFromRevisions() {
	for _, r := range o.Revisions {
		if r.Kind == Unknown || r.IsAfterGap {
			return
		}
		if r.Kind == Created || !content.IsVisit(r.Changed) {
			o.Item.LastChange = &r.Change
			o.Warnings = slices.DeleteFunc(o.Warnings, func(w string) bool { return w == packedEditNote(o.Name()) })
			return
		}
	}
}

type history struct {
	*Object
	since    filestorage.TID
	identity graph.Identity
	isZope   bool
	isCut    bool              // not all entries are compared
	later    map[string]uint64 // the digests of the last revision in the list; nil: it cannot be read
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
		digests, newest, err := h.state(v.Walk(ctx))
		later := &Revision{}
		if n := len(h.Revisions); n > 0 {
			later = &h.Revisions[n-1]
		}
		if errors.Is(err, graph.ErrMissing) {
			if !later.IsAfterGap {
				later.Kind = Created
			}
			h.notePredecessor(ctx, v)
			return false, nil
		} else if err != nil {
			return false, err
		}
		if digests != nil && h.later != nil {
			later.Kind, later.Changed = Changed, differences(digests, h.later)
			if later.Changed == nil && h.isCut {
				later.Kind = Unknown
			}
		}
		if h.later = digests; newest.TID <= h.since {
			return false, nil
		}
		if len(h.Revisions) == maxRevisions {
			return false, fault.New(nil, "only the last %d revisions are listed", maxRevisions).
				Remedy("for the earlier ones, give --at before:%s", later.TID)
		}
		t, err := f.File().TransactionAt(int64(newest.TxnPos))
		if err != nil {
			return false, err
		}
		r, ok := Revision{Change: h.change(t), Kind: Unknown, At: t.TID}, false
		if v, ok = v.Before(t); !ok {
			r.IsAfterGap = true
			r.At, err = f.PackedTo(ctx, 0)
		}
		if h.Revisions = append(h.Revisions, r); !ok {
			return true, err
		}
	}
}

// notePredecessor says if another object had the path up to a view, as after an import.
func (h *history) notePredecessor(ctx context.Context, v graph.View) {
	if h.Path == "" || h.Path == "/" {
		return
	}
	earlier, err := (&graph.Found{Location: graph.Location{Step: graph.Step{OID: h.OID, Path: h.Path}}, View: v}).
		Predecessor(ctx)
	if h.problem("", err); earlier != nil {
		last, _, _ := earlier.View.Last() // the search has come by it
		h.warn("another object had this path before; for its history, give --at %s", last.TID)
	}
}

// state returns the digests of the object, nil if it cannot be read, and the newest of its records.
func (h *history) state(w *graph.Walk) (map[string]uint64, filestorage.Record, error) {
	c, err := content.Read(w, h.OID, h.isZope, content.Thorough)
	if errors.Is(err, graph.ErrMissing) || errors.Is(err, context.Canceled) {
		return nil, filestorage.Record{}, err
	} else if h.problem(h.Path, err); err != nil {
		r, err := w.Header(h.OID)
		return nil, r, err
	}
	if c.ReadEntries() {
		h.isCut = true
		h.problem("", fault.New(nil, "only the first %d entries are compared", content.MaxEntries).
			Remedy("ls --deleted lists the objects that were removed"))
	}
	h.problem(h.Path, c.Unread)
	h.warnOfOmissions(h.Name(), c)
	if names := c.LinkedItems(); names != nil && !c.IsFolder() {
		h.warn("changes in these items of their own are left out: %s", strings.Join(names[:min(len(names), 10)], ", "))
	}
	if c.IsSite() {
		h.warn("changes within %s, the site's registries of its items, are left out", graph.Utilities)
	}
	return c.Digests(), w.LastRecord(), nil
}

func differences(a, b map[string]uint64) (names []string) {
	for name, digest := range a {
		if other, ok := b[name]; !ok || other != digest {
			names = append(names, name)
		}
	}
	for name := range b {
		if _, ok := a[name]; !ok {
			names = append(names, name)
		}
	}
	if slices.Sort(names); len(names) > listed {
		return append(slices.Clone(names[:listed]), "...")
	}
	return names
}
