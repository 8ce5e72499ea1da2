package audit

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// A copy that is filled anew gets the earlier epochs without their increments, each closed at the number 1. When the
// audit copies those increments, a closing entry yields its name, and the epoch is closed again after them.

// isClosedAt reports whether a name of an earlier epoch holds the entry that has closed it in this copy.
func (s *survey) isClosedAt(ctx context.Context, name history.Name) bool {
	if name.Number == 0 || name.Epoch >= s.Past.Head.Epoch || s.size(name.Path()) == absent {
		return false
	}
	if _, isIncrement := s.incrementAt(name); isIncrement {
		return false
	}
	e, err := s.Repo.Log().Read(ctx, name) // the catalog reports a failure
	return err == nil && e.Kind == history.Closed
}

// hasEntry reports whether the copy has a file for the entry of a chain, in whatever state.
func (s *survey) hasEntry(ctx context.Context, name history.Name) bool {
	return s.size(name.Path()) != absent && !s.isClosedAt(ctx, name)
}

// putBack adds the entry of a vanished chain. A closing entry right before a full backup would pass for a damaged
// increment, since that backup records another hash for it.
func (s *survey) putBack(ctx context.Context, h *heal.Run, e history.Record) error {
	if e.Kind == history.Full && e.Previous != nil && s.isClosedAt(ctx, e.Previous.Name) {
		if err := h.RemoveClosing(ctx, e.Previous.Name); err != nil {
			return err
		}
	}
	if s.isClosedAt(ctx, e.Name) {
		return h.ReplaceClosing(ctx, e)
	}
	return h.AddEntry(ctx, e)
}

// closeEpochs closes the earlier epochs that end with an increment, so that a former master cannot continue them. It
// waits until the log is sound, and so also completes the work of a round that was killed.
func (r *restorer) closeEpochs(ctx context.Context, s *survey) error {
	if s.Catalog == nil || len(s.vanished)+len(s.Past.Problems) > 0 {
		return nil
	}
	names := s.Past.Listing.Entries
	for i := 1; i < len(names); i++ {
		if names[i].Number != 0 {
			continue
		}
		last, isIncrement := s.incrementAt(names[i-1])
		if !isIncrement || last.IsMigrated() {
			continue
		}

		promoted, err := s.Repo.Log().Read(ctx, names[i])
		if err == nil {
			err = r.healer(r.Place).CloseAfter(ctx, last.Ref(), promoted.Entry)
		}
		if err != nil && !errors.Is(err, fs.ErrExist) { // the listing may be old
			return err
		}
	}
	return nil
}

// incrementAt returns the entry with that name, if it is an increment of the catalog.
func (s *survey) incrementAt(name history.Name) (_ *history.Record, ok bool) {
	i := slices.IndexFunc(s.Past.Increments, func(inc repository.Increment) bool { return inc.Entry.Name == name })
	if i < 0 {
		return nil, false
	}
	return s.Past.Increments[i].Entry, true
}
