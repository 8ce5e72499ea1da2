package catalog

import (
	"context"
	"fmt"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog/readonce"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// ErrMomentMissing matches the error of a recovery whose repository does not have the moment. Nothing was written, and
// another copy of the repository may have it. It is of kind Gap.
var ErrMomentMissing = fmt.Errorf("the recovery point is not in the repository: %w", fault.Gap)

type chainSpan struct {
	Span
	chain repository.Chain
}

// notThere returns the error that no chain holds the moment. It names the nearest moments that can be recovered.
func (p *Plan) notThere(ctx context.Context, spans []chainSpan) error {
	var before, after chainSpan
	for _, s := range spans {
		if s.Last < p.At.TID && s.Last > before.Last {
			before = s
		}
		if s.From() > p.At.TID && (after.From() == 0 || s.From() < after.From()) {
			after = s
		}
	}
	had := withTime(after.From())
	begun := slices.ContainsFunc(spans, func(s chainSpan) bool { return s.First != 0 && s.First <= p.At.TID })
	if !begun && after.Packed == 0 {
		return fault.New(ErrMomentMissing, "%s is before the first transaction that is backed up, %s", p.At.asGiven(),
			had).
			Keeping("nothing was written").
			Remedy("list the backups: %s", fault.Run("list", "-r", p.Source()))
	}
	if before.Last != 0 {
		had = withTime(before.Last) + " and " + had
	}
	nearest := "give one of the nearest recovery points with --at: " + had
	if problems := before.chain.Problems; len(problems) > 0 && before.chain.Stamp != after.chain.Stamp {
		return fault.New(ErrMomentMissing, "%s is in no chain, and the chain %s before it is incomplete",
			p.At.asGiven(), before.chain.Stamp).Because(problems[0]).Keeping("nothing was written").
			Remedy("%s\notherwise %s", fault.UnlessLater(problems[0], fault.FromCopy(p.Source().String())), nearest)
	}
	promotion, err := p.promotionBefore(ctx, after.chain)
	if err != nil {
		return err
	}
	if promotion != nil {
		return fault.New(ErrMomentMissing, "%s is in no chain of %s: it is from before the promotion of %s at %s",
			p.At.asGiven(), p.Source(), promotion.Host, fault.Time(promotion.Created)).
			Keeping("nothing was written").
			Remedy("give the repository of the former master, or one of its targets, with -r\notherwise %s", nearest)
	}
	return fault.New(ErrMomentMissing, "%s is in no chain: that recovery point was removed by a pack before it was "+
		"backed up, or by prune", p.At.asGiven()).
		Keeping("nothing was written").
		Remedy("%s", nearest)
}

// promotionBefore returns the last promotion between the moment and the full backup of a chain, or nil. Another host
// has then made the backups of the moment.
func (p *Plan) promotionBefore(ctx context.Context, c repository.Chain) (*history.Entry, error) {
	if len(c.Increments) == 0 || c.Increments[0].Entry == nil {
		return nil, nil
	}
	promotions, err := p.promotions(ctx)
	for _, e := range slices.Backward(promotions) {
		if e.Epoch <= c.Increments[0].Entry.Epoch && isBefore(p.At, e) {
			return e, nil
		}
	}
	return nil, err
}

// promotions returns those that led to the head of the log, oldest first.
func (c *Catalog) promotions(ctx context.Context) ([]*history.Entry, error) {
	if c.Past.Head.Epoch < 2 {
		return nil, nil
	}
	zeros, err := c.Repo.Log().Zeros(ctx, c.Past.Head)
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

// QuickRead is how many raw bytes are read at most for an answer that a recovery could give too.
const QuickRead = 32 << 20

// findExact returns an error if the chosen increments do not have the transaction of the moment. It reads a small
// increment to find out. Otherwise it sets Unproven.
func (p *Plan) findExact(ctx context.Context) error {
	for _, inc := range slices.Backward(p.Increments) {
		if inc.Entry != nil {
			switch d := inc.Entry.Data; {
			case d.Transactions == 0:
				continue
			case d.FirstTID == p.At.TID || d.LastTID == p.At.TID:
				return nil
			case d.LastTID < p.At.TID:
				return p.NoSuchTransaction()
			}
		}
		if inc.End-inc.Start > QuickRead || inc.Entry == nil && inc.Stamp != "" { // repozo's may be many
			p.Unproven = true
			return nil
		}
		readonce.Expect(p.Source(), inc) // the recovery reads it too
		upTo, err := Fold(ctx, p.Repo, inc, PastDamage(spanUpTo(p.At.TID)))
		if err != nil {
			p.Unproven = true
			return ctx.Err() // the recovery reports the damage, if it needs those bytes
		}
		if upTo.Last == p.At.TID {
			return nil
		} else if upTo.Last != 0 {
			break
		}
	}
	return p.NoSuchTransaction()
}

// ErrNoSuchTransaction is the ErrMomentMissing of a repository that has the time of a tid, but no transaction with it.
var ErrNoSuchTransaction = fmt.Errorf("no transaction has the tid: %w", ErrMomentMissing)

// NoSuchTransaction returns the error of an exact moment that is not there.
func (p *Plan) NoSuchTransaction() error { return NoSuchTransaction(p.Source().String(), p.At.TID) }

// NoSuchTransaction returns the error of a tid that a repository or a Data.fs does not have.
func NoSuchTransaction(where string, tid filestorage.TID) error {
	return fault.New(ErrNoSuchTransaction, "%s does not have %s", where, MomentAt(tid)).Keeping("nothing was written").
		Remedy("check the tid\nfor the last state before its time, give --at %s",
			tid.Time().UTC().Format("2006-01-02T15:04:05.000000000Z"))
}

// RequireTransaction returns an error unless a repository has a transaction. Unlike Locate, it also reads a large
// increment to find out. Damage is left to the recovery.
func RequireTransaction(ctx context.Context, src backend.Source, tid filestorage.TID) error {
	c, err := Read(ctx, src, Options{})
	if err != nil {
		return err
	}
	p, err := c.Plan(ctx, Request{At: Moment{TID: tid, Time: tid.Time(), Named: true, Exact: true}})
	if err != nil || !p.Unproven {
		return err
	}

	for _, inc := range slices.Backward(p.Increments) {
		if s, err := p.SpanOf(ctx, inc); err != nil || s.First == tid || s.Last == tid {
			return ctx.Err()
		} else if s.First == 0 || s.First > tid {
			continue
		}
		readonce.Expect(p.Source(), inc) // the recovery reads it too
		has, err := Fold(ctx, p.Repo, inc, PastDamage(hasTID(func(t filestorage.TID) bool { return t == tid })))
		if has || err != nil {
			return ctx.Err()
		}
		break
	}
	return p.NoSuchTransaction()
}
