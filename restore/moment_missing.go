package restore

import (
	"context"
	"fmt"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// ErrMomentMissing matches the error of a recovery whose repository does not have the moment. Nothing was written, and
// another copy of the repository may have it. It is of kind Gap.
var ErrMomentMissing = fmt.Errorf("the recovery point is not in the repository: %w", fault.Gap)

type chainSpan struct {
	span
	chain repository.Chain
}

// notThere returns the error that no chain holds the moment. It names the nearest moments that can be recovered.
func (r *recovery) notThere(ctx context.Context, spans []chainSpan) error {
	var before, after chainSpan
	for _, s := range spans {
		if s.last < r.At.TID && s.last > before.last {
			before = s
		}
		if s.from() > r.At.TID && (after.from() == 0 || s.from() < after.from()) {
			after = s
		}
	}
	had := fmt.Sprintf("%s (%s)", after.from(), node.TimeText(after.from()))
	begun := slices.ContainsFunc(spans, func(s chainSpan) bool { return s.first != 0 && s.first <= r.At.TID })
	if !begun && after.packed == 0 {
		return fault.New(ErrMomentMissing, "%s is before the first transaction that is backed up, %s", r.At.asGiven(),
			had).
			Keeping("nothing was written").
			Remedy("list the backups: %s", fault.Run("list", "-r", r.Source))
	}
	if before.last != 0 {
		had = fmt.Sprintf("%s (%s) and %s", before.last, node.TimeText(before.last), had)
	}
	nearest := "give one of the nearest recovery points with --at: " + had
	if problems := before.chain.Problems; len(problems) > 0 {
		return fault.New(ErrMomentMissing, "%s is in no chain, and the chain %s before it is incomplete",
			r.At.asGiven(), before.chain.Stamp).Because(problems[0]).Keeping("nothing was written").
			Remedy("%s\notherwise %s", fault.UnlessLater(problems[0], fault.FromCopy(r.Source.String())), nearest)
	}
	promotion, err := r.promotionBefore(ctx, after.chain)
	if err != nil {
		return err
	}
	if promotion != nil {
		return fault.New(ErrMomentMissing, "%s is in no chain of %s: it is from before the promotion of %s at %s",
			r.At.asGiven(), r.Source, promotion.Host, fault.Time(promotion.Created)).
			Keeping("nothing was written").
			Remedy("give the repository of the former master, or one of its targets, with -r\notherwise %s", nearest)
	}
	return fault.New(ErrMomentMissing, "%s is in no chain: that recovery point was removed by a pack before it was "+
		"backed up, or by prune", r.At.asGiven()).
		Keeping("nothing was written").
		Remedy("%s", nearest)
}

// promotionBefore returns the last promotion between the moment and the full backup of a chain, or nil. Another host
// has then made the backups of the moment.
func (r *recovery) promotionBefore(ctx context.Context, c repository.Chain) (*history.Entry, error) {
	if len(c.Increments) == 0 || c.Increments[0].Entry == nil {
		return nil, nil
	}
	promotions, err := r.promotions(ctx)
	for _, e := range slices.Backward(promotions) {
		if e.Epoch <= c.Increments[0].Entry.Epoch && isBefore(r.At, e) {
			return e, nil
		}
	}
	return nil, err
}

// promotions returns those that led to the head of the log, oldest first.
func (r *recovery) promotions(ctx context.Context) ([]*history.Entry, error) {
	if r.head.Epoch < 2 {
		return nil, nil
	}
	zeros, err := r.repo.Log().Zeros(ctx, r.head)
	return slices.DeleteFunc(zeros, func(e *history.Entry) bool { return e.Kind != history.Promoted }), err
}

// forkOf returns the last transaction that a node had at its promotion; 0 if that is not known.
func forkOf(promoted *history.Entry) filestorage.TID {
	if promoted.Promotion == nil || promoted.Promotion.Boundary == nil {
		return 0
	}
	return promoted.Promotion.Boundary.LastTID
}

func isBefore(m Moment, promoted *history.Entry) bool {
	return m.TID <= forkOf(promoted) || m.Time.Before(promoted.Created)
}

// findExact returns an error if the chosen increments do not have the transaction of the moment. It reads a small
// increment to find out. Otherwise it sets unproven, and copyTo finds out.
func (r *recovery) findExact(ctx context.Context) error {
	for _, inc := range slices.Backward(r.increments) {
		if inc.Entry != nil {
			switch d := inc.Entry.Data; {
			case d.Transactions == 0:
				continue
			case d.FirstTID == r.At.TID || d.LastTID == r.At.TID:
				return nil
			case d.LastTID < r.At.TID:
				return r.noSuchTransaction()
			}
		}
		if inc.End-inc.Start > readForNewest || inc.Entry == nil && inc.Stamp != "" { // repozo's may be many
			r.unproven = true
			return nil
		}
		upTo, err := catalog.Fold(ctx, r.repo, inc, catalog.PastDamage(catalog.SpanUpTo(r.At.TID)))
		if err != nil {
			r.unproven = true
			return ctx.Err() // the recovery reports the damage, if it needs those bytes
		}
		if upTo.Last == r.At.TID {
			return nil
		} else if upTo.Last != 0 {
			break
		}
	}
	return r.noSuchTransaction()
}

func (r *recovery) noSuchTransaction() error {
	return fault.New(ErrMomentMissing, "%s does not have %s", r.Source, r.At).Keeping("nothing was written").
		Remedy("to recover up to the last earlier transaction, give --at %s", r.At.TID)
}
