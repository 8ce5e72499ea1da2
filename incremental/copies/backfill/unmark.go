package backfill

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
)

// unmark ends the marks in pruned/ of the items of a chain, and then returns errOutdated. It returns nil if there are
// none. The marked entries have no data, so they are removed first. A crash leaves, at the point:
//
//	"marked entries removed"   the marks, as after a prune
//	"chain unmarked"           a gap
func (s *sender) unmark(ctx context.Context, c *chain, items []item) error {
	if c.full.Entry == nil {
		return nil
	}
	entries := history.Range{First: items[0].entry.Name, Last: items[len(items)-1].entry.Name}
	if c.isGivenUp { // the rest must not look as if a prune had cut it off
		entries.Last = c.last
	}
	isMarked := func(m history.Range) bool { return entries.Has(m.First) || m.Has(entries.First) }
	if !slices.ContainsFunc(s.log.Past.Listing.Pruned, isMarked) {
		return nil
	}
	if s.unmarked[c.first] {
		return unsendable(fault.New(nil, "%s has marked the chain as pruned again", s.Target))
	}
	s.unmarked[c.first] = true

	unlock, err := s.excludeBackups(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if err = s.log.removeMarked(ctx, entries); err == nil {
		crashpoint.At(ctx, "marked entries removed")
		err = repository.LiftMarks(ctx, s.log.Repo, s.Target, entries)
	}
	if errors.Is(err, fs.ErrPermission) {
		return unsuited(c, "the target has pruned the chain, and this account may not delete the mark")
	}
	if err != nil {
		return err
	}
	crashpoint.At(ctx, "chain unmarked")
	return errOutdated
}

// removeMarked removes those of some entries that a prune would remove because of their marks.
func (l *targetLog) removeMarked(ctx context.Context, entries history.Range) error {
	var files []string
	for _, name := range l.Past.Listing.Entries {
		if name.Number == 0 || !entries.Has(name) || !l.Past.Listing.Removed(name) {
			continue
		}
		e, err := l.find(ctx, name)
		if err != nil {
			return err
		}
		if e.Entry == nil || e.Kind.Closes() {
			continue
		}
		before := history.Name{Epoch: name.Epoch, Number: name.Number - 1}
		if !slices.Contains(files, before.Path()) {
			if err := repository.MarkHole(ctx, l.place, before); err != nil {
				return err
			}
		}
		files = append(files, name.Path())
	}
	return l.place.Remove(ctx, files...)
}
