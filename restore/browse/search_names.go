package browse

import (
	"context"
	"log/slog"
	"strings"

	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/timeline"
)

// newest returns the object of the name in a file, nil if it has none. At an exact moment, the name may be a path that
// the object has got later, if the live Data.fs shows that.
func (s *Search) newest(ctx context.Context, f *timeline.File) (*graph.Found, error) {
	s.Name.Progress = s.Count
	found, err := s.Name.Newest(ctx, f.View)
	if found != nil || err != nil || !s.IsExact || s.Data == "" || !s.Name.IsOpen() {
		return found, err
	}

	live := timeline.Source{Data: s.Data, UsesIndex: true, Progress: s.Progress, Tell: func(string) {},
		Log: slog.New(slog.DiscardHandler)}
	err = live.Each(ctx, func(later *timeline.File) (more bool, _ error) {
		later.MaxExpanded = maxExpanded
		s.Name.Learn(ctx, later.View)
		return false, nil
	})
	if err != nil { // the moment can be read without it, so the error is that the moment does not have the path
		return nil, ctx.Err()
	}
	return s.Name.Newest(ctx, f.View)
}

// listedNamesakes is how many other objects of a name get a note.
const listedNamesakes = 3

// noteNamesakes says how to select the other objects that the name means in a file.
func (s *Search) noteNamesakes(ctx context.Context, f *timeline.File, found *graph.Found) {
	if s.IsExact && s.Name.LaterPath == "" { // the moment has selected one
		return
	}

	others := s.Name.Namesakes(ctx, f.View, found)
	for _, other := range others[:min(len(others), listedNamesakes)] {
		what := "another item"
		if other.OID == found.OID {
			what = "a later state of this item"
		}
		s.Answer.Warn("the name also means %s; select that with --oid %#x --at %s", what, uint64(other.OID),
			other.LastTID)
	}
	if more := len(others) - listedNamesakes; more > 0 {
		s.Answer.Warn("the name also means %s; ls --deleted lists deleted items", fault.Count(more, "earlier item"))
	}
}

// noteMove says where an object went, if the transaction that took it from its path has only moved it.
func (s *Search) noteMove(ctx context.Context, found *graph.Found) {
	if found.Removal == nil || s.Name.Path == nil {
		return
	}

	to, _ := found.MovedTo(ctx) // without the note, the answer says that it was removed or moved
	if to != "" {
		s.Answer.Warn("that transaction has moved it to %s; give that path for its later states", graph.Typable(to))
	}
}

// nameNotFound returns the error about a name that is not the object's path, nil for any other case. e says what was
// not found, and where.
func (s *Search) nameNotFound(e *fault.Error) error {
	n := s.Name
	switch {
	case s.missed != nil && n.LaterPath != "":
		tid := s.missed.Removal.TID
		return fault.New(timeline.ErrNotFound, "%s, but %s had removed it before that recovery point", n.Note,
			TIDText(tid)).Remedy("%s", selectionBefore(s.missed))
	case s.missed != nil:
		return nil
	case n.Unread() != nil:
		return fault.New(timeline.ErrNotFound, "%v; not all objects could be read", e).Because(n.Unread())
	case n.UID() == "":
		return nil
	case n.Elsewhere != nil:
		return fault.New(timeline.ErrNotFound, "%v in the site of that address, but outside it: %s", e,
			strings.Join(n.Elsewhere, ", ")).Remedy("give only the UID, or the path")
	case s.IsExact:
		return e.Remedy("check the UID; the item may have been created later: omit --at")
	case s.Repository == nil:
		return e.Remedy("check the UID; if the item was removed before the last pack, read the backups with -r")
	}
	return e.Remedy("check the UID; it may be from another database\nfind looks for an item by its id or title")
}

// selectionBefore returns the advice that selects an object in its last state before a removal.
func selectionBefore(found *graph.Found) fault.Step {
	if found.Path == "" {
		return fault.Stepf("give --oid %#x --at before:%s", uint64(found.OID), found.Removal.TID)
	}
	return fault.Stepf("give the path %s, and --at before:%s", fault.Text(fault.Quote(graph.Typable(found.Path))),
		found.Removal.TID)
}
