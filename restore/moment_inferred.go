package restore

import (
	"context"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/catalog"
)

// isInferred returns Location.Inferred for the chosen chain.
func (r *recovery) isInferred(ctx context.Context) (bool, error) {
	full := r.chain[0]
	if r.At.TID == 0 || r.At.transaction() != 0 || full.Entry == nil || full.Entry.Previous == nil ||
		!full.Made(r.now).After(r.At.Time) {
		return false, nil
	}
	past, err := r.repo.Past(ctx)
	return err == nil && past.Listing.Removed(full.Entry.Previous.Name), err
}

// Lost returns a transaction that Data.fs had at the inferred moment of l, according to another copy, and that is
// later than all which the repository of l has up to then. It is 0 if the copy shows none. Lost reads at most one
// increment of each, so the source of l must be open.
func (l Location) Lost(ctx context.Context, other backend.Source) (filestorage.TID, error) {
	if l.chosen == nil {
		return 0, nil
	}
	r, err := locator(ctx, other, l.at)
	if err == nil {
		err = r.choose(ctx)
	}
	if err != nil || r.lineage != l.Lineage || r.head.Epoch < l.Epoch {
		return 0, err // a former master has transactions that the failover has lost
	}
	had, full := r.ended, r.chain[0].Entry
	if full != nil && full.Name.Compare(l.chosen.chain[0].Entry.Name) < 0 {
		last, err := r.lastTransaction(ctx)
		if err != nil {
			return 0, err
		}
		had = max(had, last)
	}
	if had == 0 {
		return 0, nil
	}
	if has, err := l.chosen.lastTransaction(ctx); err != nil || has >= had {
		return 0, ctx.Err() // the recovery reports damage
	}
	return had, nil
}

// lastTransaction returns the tid with which the chosen increments end at the moment, or 0.
func (r *recovery) lastTransaction(ctx context.Context) (filestorage.TID, error) {
	for _, inc := range slices.Backward(r.increments) {
		s, err := r.spanOf(ctx, inc)
		switch {
		case err != nil:
			return 0, err
		case s.first == 0 || s.first > r.At.TID:
		case s.last <= r.At.TID:
			return s.last, nil
		default:
			upTo, err := catalog.Fold(ctx, r.repo, inc, catalog.PastDamage(catalog.SpanUpTo(r.At.TID)))
			return upTo.Last, err
		}
	}
	return 0, nil
}
