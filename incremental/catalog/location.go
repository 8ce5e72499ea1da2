package catalog

import (
	"cmp"
	"context"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog/readonce"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// Location describes how a repository holds a moment, to compare it with other copies.
type Location struct {
	// Lineage and Epoch are those of the newest entry of the log; zero without a log.
	Lineage string
	Epoch   int
	// Entry is that of the last increment which a recovery needs; zero if it has none.
	Entry history.Name
	// Upto is a tid after which the recovery has no transaction.
	Upto filestorage.TID
	// Ends reports that the backups end before the moment. A recovery succeeds, but another copy may have more.
	Ends bool
	// Inferred reports that the moment is a time before its chain began, and that the end of the chain before was
	// pruned. The recovery is right unless Data.fs was replaced in between: see Lost.
	Inferred bool
	// Fulls are the full backups of the repository, the oldest first.
	Fulls []repository.Increment

	head       history.Name // of the log
	listed     history.Name // its last entry, which may be damaged
	chosen     *Plan        // of an inferred moment
	size       int64        // of the increments that a recovery needs
	at         Moment
	witness    filestorage.TID
	promotions []*history.Entry
}

// Locate finds a moment, and returns the error of its Plan. Lineage and Epoch are set even then, as far as they are
// known.
func Locate(ctx context.Context, src backend.Source, at Moment) (l Location, err error) {
	c, err := Read(ctx, src, Options{})
	if err != nil {
		return l, err
	}
	p, missing := c.Plan(ctx, Request{At: at})
	l.at, l.head, l.Epoch, l.Lineage = at, c.Past.Head.Name, c.Past.Head.Epoch, c.Lineage()
	if entries := c.Past.Listing.Entries; len(entries) > 0 {
		l.listed = entries[len(entries)-1]
	}
	l.Fulls = c.Fulls()
	if l.promotions, err = c.promotions(ctx); missing != nil || err != nil {
		return l, cmp.Or(missing, err)
	}
	l.size = p.Increments[len(p.Increments)-1].End
	for _, inc := range slices.Backward(p.Increments) {
		s, err := c.SpanOf(ctx, inc)
		if err != nil {
			return l, err
		}
		if s.First == 0 || at.TID != 0 && s.First > at.TID {
			continue
		}
		if inc.Entry != nil {
			l.Entry = inc.Entry.Name
		}
		if l.Upto, l.witness = s.Last, s.Last; at.TID != 0 {
			l.Upto, l.Ends = min(s.Last, at.TID), s.Last < at.TID && inc.End == p.End
		}
		break
	}
	full := p.Chain[0]
	if at.TID != 0 && at.GivenTID() == 0 && full.Entry != nil && full.Entry.Previous != nil &&
		full.Made(c.now).After(at.Time) && c.Past.Listing.Removed(full.Entry.Previous.Name) {
		l.Inferred, l.chosen = true, p
	}
	return l, nil
}

// Witness returns the last transaction of the increments that have a moment, 0 if there is none. A Data.fs that has
// this transaction has the same history up to it.
func Witness(l Location) filestorage.TID { return l.witness }

// Admits reports whether a copy may be used in place of the repository of l. If that has backups, the copy must have
// its lineage. Where a lineage is unknown, as it is without a log, they must have a full backup in common.
func (l Location) Admits(other Location) bool {
	if l.Lineage != "" && other.Lineage != "" {
		return l.Lineage == other.Lineage
	}
	return len(l.Fulls) == 0 || slices.ContainsFunc(l.Fulls, func(a repository.Increment) bool {
		return a.MD5 != "" && slices.ContainsFunc(other.Fulls, func(b repository.Increment) bool {
			return a.Stamp == b.Stamp && a.MD5 == b.MD5
		})
	})
}

// successor returns the promotion in the log of l that has ended an epoch, or nil.
func (l Location) successor(epoch int) *history.Entry {
	i := slices.IndexFunc(l.promotions, func(e *history.Entry) bool { return e.Previous.Epoch == epoch })
	if i < 0 {
		return nil
	}
	return l.promotions[i]
}

// Completes reports whether the log of l shows that a copy whose backups end before the moment has it nevertheless:
// the moment is before a promotion, and the copy has all that the promoted node had.
func (l Location) Completes(other Location) bool {
	e := l.successor(other.Epoch)
	return e != nil && forkOf(e) != 0 && forkOf(e) <= other.Upto && isBefore(other.at, e)
}

// Abandons reports whether a recovery from a copy may have transactions that a promotion in the log of l has lost.
func (l Location) Abandons(other Location) bool {
	e := l.successor(other.Epoch)
	return e != nil && forkOf(e) < other.Upto
}

// Lost returns a transaction that Data.fs had at the inferred moment of l, according to another copy, and that is
// later than all which the repository of l has up to then. It is 0 if the copy shows none. Lost reads at most one
// increment of each, so the source of l must be open.
func (l Location) Lost(ctx context.Context, other backend.Source) (filestorage.TID, error) {
	if l.chosen == nil {
		return 0, nil
	}
	var p *Plan
	c, err := Read(ctx, other, Options{})
	if err == nil {
		p, err = c.Plan(ctx, Request{At: l.at})
	}
	if err != nil || c.Lineage() != l.Lineage || c.Past.Head.Epoch < l.Epoch {
		return 0, err // a former master has transactions that the failover has lost
	}
	had, full := p.Ended, p.Chain[0].Entry
	if full != nil && full.Name.Compare(l.chosen.Chain[0].Entry.Name) < 0 {
		last, err := p.lastTransaction(ctx)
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
func (p *Plan) lastTransaction(ctx context.Context) (filestorage.TID, error) {
	for _, inc := range slices.Backward(p.Increments) {
		s, err := p.SpanOf(ctx, inc)
		switch {
		case err != nil:
			return 0, err
		case s.First == 0 || s.First > p.At.TID:
		case s.Last <= p.At.TID:
			return s.Last, nil
		default:
			readonce.Expect(p.Source(), inc) // the recovery reads it too
			upTo, err := Fold(ctx, p.Repo, inc, PastDamage(spanUpTo(p.At.TID)))
			return upTo.Last, err
		}
	}
	return 0, nil
}
