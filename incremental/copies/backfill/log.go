package backfill

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/copies/placement"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
)

// targetLog adds entries to the holes of a log. Its Catalog is the target as it was when the run began.
type targetLog struct {
	*catalog.Catalog
	place    backend.Place
	zeros    history.Zeros    // also those that only a donor has
	timeline history.Timeline // likewise

	stock  placement.Copy
	ends   map[history.Name]history.Name // the last increment of each chain, by its full backup
	usable map[repository.Stamp]int64    // the position up to which each chain can be recovered
	marked history.Name                  // the last entry of this run that a reader can walk to
}

// openLog returns nil for a target without an increment.
func openLog(ctx context.Context, place backend.Place) (*targetLog, error) {
	c, err := catalog.Open(ctx, place)
	if err != nil || len(c.Past.Increments) == 0 {
		return nil, err
	}
	zeros, err := c.Repo.Log().Zeros(ctx, c.Past.Head)
	if err != nil {
		return nil, err
	}
	if len(zeros) == 0 {
		return nil, fault.New(fault.Gap, "%s is missing", fault.Path(place, c.Past.Head.Zero().Path())).
			Remedy("%s", fault.FromCopy(place.String()))
	}

	l := &targetLog{Catalog: c, place: place, zeros: zeros, timeline: c.Past.Timeline,
		ends: map[history.Name]history.Name{}, usable: map[repository.Stamp]int64{}}
	l.stock = placement.Of(c.Repo, c.Past, nil)
	if l.stock.GivenUp, err = repository.GivenUpRanges(ctx, place, c.Past.Listing); err != nil {
		return nil, err
	}
	for _, chain := range l.stock.Chains {
		l.ends[chain.Full] = chain.Last
	}
	for _, chain := range c.Stored {
		l.usable[chain.Stamp] = chain.End()
	}
	return l, nil
}

func (l *targetLog) wasListed(name history.Name) bool {
	_, found := slices.BinarySearchFunc(l.Past.Listing.Entries, name, history.Name.Compare)
	return found
}

// find returns the zero Record for a free name.
func (l *targetLog) find(ctx context.Context, name history.Name) (history.Record, error) {
	e, err := l.Repo.Log().Read(ctx, name)
	if errors.Is(err, fs.ErrNotExist) {
		return e, nil
	}
	if fault.IsDamage(err) {
		err = unsendable(err)
	}
	return e, err
}

// checkFit refuses consecutive entries whose neighbours in the target are of another branch of the history.
func (l *targetLog) checkFit(ctx context.Context, first, last history.Record) error {
	before, err := l.find(ctx, first.Previous.Name)
	if err != nil {
		return err
	}
	after, err := l.find(ctx, last.Next())
	if err != nil {
		return err
	}

	if before.Entry != nil && !before.Kind.Closes() && before.Ref() != *first.Previous {
		return l.conflict(before.Name)
	}
	if after.Entry != nil && *after.Previous != last.Ref() {
		return l.conflict(after.Name)
	}
	return nil
}

func (l *targetLog) conflict(name history.Name) error {
	return unsendable(fault.New(fault.Diverged, "its entries do not fit %s", fault.Path(l.place, name.Path())).
		Remedy("the copy that has the chain is damaged, or holds another history: %s", fault.Run("verify")))
}

// prepare makes the log ready for consecutive entries. A crash leaves, at the point:
//
//	"older log prepared"   the mark of a hole that begins earlier; an epoch with two closing entries
func (l *targetLog) prepare(ctx context.Context, first, last history.Record) error {
	for i := len(l.zeros) - 2; i >= 0 && l.zeros[i].Epoch >= first.Epoch; i-- {
		if err := l.enclose(ctx, l.zeros[i], l.zeros[i+1], last.Name); err != nil {
			return err
		}
	}
	if err := heal.New(l.place, heal.Options{Place: l.place}).RemoveClosing(ctx, first.Previous.Name); err != nil {
		return err
	}
	defer crashpoint.At(ctx, "older log prepared")
	return repository.MarkHole(ctx, l.place, last.Name)
}

// enclose gives an earlier epoch its first entry. If entries up to last may replace or follow the end that the epoch
// has here, it is closed again first. Two closing entries must not be neighbours, so in that case add closes it.
func (l *targetLog) enclose(ctx context.Context, zero, promoted *history.Entry, last history.Name) error {
	if !l.wasListed(zero.Name) {
		if _, _, err := repository.OpenLog(l.place).Append(ctx, zero); err != nil {
			return err
		}
	}
	isLate := func(n history.Name) bool {
		return n.Epoch == zero.Epoch && (n.Compare(promoted.Previous.Name) >= 0 || n.Compare(last) > 0)
	}
	if slices.ContainsFunc(l.Past.Listing.Entries, isLate) {
		return nil
	}
	return l.closeFor(ctx, promoted)
}

// closeFor closes an epoch where the promoted host has left it.
func (l *targetLog) closeFor(ctx context.Context, promoted *history.Entry) error {
	if promoted.IsMigrated() {
		return nil
	}
	_, _, err := repository.OpenLog(l.place).Append(ctx, history.ClosedFor(promoted, *promoted.Previous))
	return err
}

// guard marks a hole after an entry that is about to be created, if a host that remembers an earlier end of the log
// can walk to that entry. The host would take it for the end. guard returns the file of the mark, or "".
func (l *targetLog) guard(ctx context.Context, e history.Record) (mark string, _ error) {
	before := e.Previous.Name
	followsAnEnd := l.wasListed(before) && l.Past.Increments[0].Entry.Compare(e.Name) < 0
	if !followsAnEnd && before != l.marked {
		return "", nil
	}
	l.marked = e.Name
	return e.Name.Path() + ".hole", repository.MarkHole(ctx, l.place, e.Name)
}

// add creates an entry. It replaces one that has closed the epoch earlier in this log than the timeline leaves it.
// A crash leaves, at the point:
//
//	"older closing replaced"   perhaps an earlier epoch that ends with an increment, which the audit closes
func (l *targetLog) add(ctx context.Context, e history.Record) error {
	there, won, err := repository.OpenLog(l.place).Append(ctx, e.Entry)
	switch {
	case fault.IsDamage(err):
		return unsendable(err)
	case err != nil || won:
		return err
	case there.Kind != history.Closed:
		return l.conflict(e.Name)
	}

	if err := backend.WriteFile(ctx, l.place, e.Name.Path(), e.Bytes); err != nil {
		return err
	}
	crashpoint.At(ctx, "older closing replaced")
	for _, promoted := range l.zeros[1:] {
		if *promoted.Previous == e.Ref() {
			return l.closeFor(ctx, promoted)
		}
	}
	return nil
}
