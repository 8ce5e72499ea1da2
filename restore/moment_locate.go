package restore

import (
	"context"
	"log/slog"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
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

	chosen     *recovery // of an inferred moment
	size       int64     // of the increments that a recovery needs
	at         Moment
	promotions []*history.Entry
	fulls      []repository.Increment
}

// Locate finds a moment as Recover does, and returns the error that Recover has if it is not there. Lineage and Epoch
// are set even then, as far as they are known.
func Locate(ctx context.Context, src backend.Source, at Moment) (l Location, err error) {
	r, err := locator(ctx, src, at)
	if err != nil {
		return l, err
	}
	missing := r.choose(ctx)
	l.at, l.Epoch, l.Lineage, l.fulls = at, r.head.Epoch, r.lineage, r.fulls
	l.size = r.res.Size
	if l.promotions, err = r.promotions(ctx); missing != nil {
		return l, missing
	} else if err != nil {
		return l, err
	}
	for _, inc := range slices.Backward(r.increments) {
		s, err := r.spanOf(ctx, inc)
		if err != nil {
			return l, err
		}
		if s.first == 0 || at.TID != 0 && s.first > at.TID {
			continue
		}
		if inc.Entry != nil {
			l.Entry = inc.Entry.Name
		}
		if l.Upto = s.last; at.TID != 0 {
			l.Upto, l.Ends = min(s.last, at.TID), s.last < at.TID && inc.End == r.end
		}
		break
	}
	if l.Inferred, err = r.isInferred(ctx); l.Inferred {
		l.chosen = r
	}
	return l, err
}

// locator returns a recovery that only chooses.
func locator(ctx context.Context, src backend.Source, at Moment) (r *recovery, err error) {
	r = &recovery{RecoverOptions: RecoverOptions{Source: src, At: at, Log: slog.New(slog.DiscardHandler)}}
	r.repo, err = repository.Open(ctx, src)
	return r, err
}

// Admits reports whether a copy may be used in place of the repository of l. If that has backups, the copy must have
// its lineage. Where a lineage is unknown, as it is without a log, they must have a full backup in common.
func (l Location) Admits(other Location) bool {
	if l.Lineage != "" && other.Lineage != "" {
		return l.Lineage == other.Lineage
	}
	return len(l.fulls) == 0 || slices.ContainsFunc(l.fulls, func(a repository.Increment) bool {
		return a.MD5 != "" && slices.ContainsFunc(other.fulls, func(b repository.Increment) bool {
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
