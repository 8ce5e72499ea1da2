package heal

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/crashpoint"
)

// closingEntry writes the entry that closes an epoch anew, if it is damaged. It returns the new entry, or the zero
// Record. own is the entry as it is, the zero Record if it cannot be read.
//
// Each log makes that entry itself, so no other copy need have its bytes, and no later entry has its hash. It only
// says that the epoch ends here, which the promotion after it in the same log shows too.
func (r *Run) closingEntry(ctx context.Context, listing history.Listing, name history.Name,
	own history.Record) (none history.Record, _ error) {
	i, _ := slices.BinarySearchFunc(listing.Entries, name, history.Name.Compare)
	if name.Number == 0 || i+1 >= len(listing.Entries) || own.Entry != nil && !own.Kind.Closes() {
		return none, nil
	}
	promoted, ok := r.readConfirmed(ctx, r.view, listing.Entries[i+1])
	if !ok || promoted.Kind != history.Promoted || promoted.Previous.Compare(name) >= 0 {
		return none, nil
	}

	head, isVouched := r.headBefore(ctx, name, promoted)
	isIntact := own.Entry != nil && own.Lineage == promoted.Lineage && (*own.Previous == head || !isVouched)
	if isIntact || head == (history.Ref{}) {
		return none, nil
	}

	closing, ok := r.readConfirmed(ctx, r.From, name)
	isTaken := ok && closing.Kind == history.Taken && *closing.Previous == head // that kind is copied between logs
	if !isTaken {
		var err error
		if closing, err = closedFor(promoted.Entry, head); err != nil {
			return none, err
		}
	}
	if err := r.write(ctx, name.Path(), closing.Bytes); err != nil {
		return none, err
	}
	return closing, nil
}

func closedFor(promoted *history.Entry, head history.Ref) (history.Record, error) {
	e := history.ClosedFor(promoted, head)
	content, err := e.Encode()
	return history.Record{Entry: e, Bytes: content, SHA256: history.HashOf(content)}, err
}

// CloseAfter adds the entry that closes an epoch after head, for the promotion that follows in the log.
func (r *Run) CloseAfter(ctx context.Context, head history.Ref, promoted *history.Entry) error {
	if promoted.Kind != history.Promoted || promoted.IsMigrated() {
		return nil
	}
	closing, err := closedFor(promoted, head)
	if err != nil {
		return err
	}
	return r.AddEntry(ctx, closing)
}

// ReplaceClosing puts back an entry that the repository is known to have had, where its epoch has been closed since.
func (r *Run) ReplaceClosing(ctx context.Context, e history.Record) error {
	return r.write(ctx, e.Name.Path(), e.Bytes)
}

// RemoveClosing removes the entry that has closed an epoch, because increments of that epoch are about to follow it.
// 1.0 would take it for a damaged increment. It does nothing if the name holds another entry, or none, and leaves the
// entry if the account may not delete. A crash leaves:
//
//	"closing hole marked"   the mark of a hole that is not there yet
func (r *Run) RemoveClosing(ctx context.Context, name history.Name) error {
	return r.locked(ctx, func() error {
		e, err := readEntry(ctx, r.Place, name)
		if IsLost(err) || err == nil && e.Kind != history.Closed {
			return nil
		} else if err != nil {
			return err
		}

		if err := repository.MarkHole(ctx, r.Place, e.Previous.Name); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		crashpoint.At(ctx, "closing hole marked")
		if err := r.Place.Remove(ctx, name.Path()); !errors.Is(err, fs.ErrPermission) {
			return err
		}
		return nil
	})
}

// isClosedBefore reports whether this log had closed the epoch right before an entry that needs no predecessor.
func (r *Run) isClosedBefore(ctx context.Context, e history.Record) bool {
	if e.Kind != history.Full {
		return false
	}
	before, ok := r.readConfirmed(ctx, r.view, e.Previous.Name)
	return ok && before.Kind == history.Closed
}

// headBefore returns the entry before a closing one, or the zero Ref if no copy knows it.
// isVouched: the promotion or the other copy has the same hash for it.
func (r *Run) headBefore(ctx context.Context, closing history.Name, promoted history.Record) (head history.Ref,
	isVouched bool) {
	name := history.Name{Epoch: closing.Epoch, Number: closing.Number - 1}
	own, hasOwn := r.readConfirmed(ctx, r.view, name)
	other, hasOther := r.readConfirmed(ctx, r.From, name)
	switch {
	case promoted.Previous.Name == name && hasOwn && (own.Ref() == *promoted.Previous || own.IsMigrated()):
		return own.Ref(), true
	case promoted.Previous.Name == name: // it was pruned, or is restored next
		return *promoted.Previous, true
	case hasOwn:
		return own.Ref(), hasOther && other.Ref() == own.Ref()
	case hasOther && !other.Kind.Closes() && r.lacks(ctx, name):
		return other.Ref(), false
	}
	return head, false
}

func (r *Run) lacks(ctx context.Context, name history.Name) bool {
	_, err := readEntry(ctx, r.view, name)
	return errors.Is(err, fs.ErrNotExist)
}

// readConfirmed reports whether an entry can be read. A failure that shows no damage keeps the run from writing.
func (r *Run) readConfirmed(ctx context.Context, src backend.Source, name history.Name) (e history.Record, ok bool) {
	err := r.confirmed(func() (err error) { e, err = readEntry(ctx, src, name); return err })
	return e, err == nil
}
