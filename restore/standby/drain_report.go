package standby

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/legacy"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// report returns what the source tells of the promotion. Nothing more is applied.
func (p *promotion) report(ctx context.Context, v history.Verdict) node.PromotionReport {
	r := node.PromotionReport{Missing: p.missing, LackingBlobs: p.s.blobs.lacking}
	if v.Rule == history.Blind {
		why := p.whyBlind(v)
		r.Undelivered = why.Error()
		if !p.DryRun {
			p.s.logger.Warn(v.Text(), "data", p.s.data, "err", why, "next", v.NextStep())
		}
	}
	var last history.Ref
	if p.seen.Known && p.s.state.current.Role == node.Standby {
		if err := cmp.Or(p.s.journals.lostInJournal(p.limited, p.s.state.current.Applied), p.s.undrained); err != nil {
			r.Missing = append(slices.Clip(r.Missing), node.Missing{Why: err.Error()})
		}
		st := p.s.state.current
		if err := legacy.Unlogged(ctx, p.s.src, st.Epoch(), string(st.Applied.Stamp)); err != nil {
			r.Missing = append(slices.Clip(r.Missing), node.Missing{Why: err.Error()})
		}
		last = end(p.seen, p.promotionID())
	}
	p.reportFurthest(ctx, last, &r)
	return r
}

// promotionID returns the id of the promotion; "" in a dry run before it has begun.
func (p *promotion) promotionID() string {
	if promoting := p.s.state.current.Promoting; promoting != nil {
		return promoting.ID
	}
	return ""
}

// whyBlind returns why the promotion cannot be written to the log.
func (p *promotion) whyBlind(v history.Verdict) error {
	switch {
	case v.Err != nil:
		return v.Err
	case p.s.src == nil:
		return errors.New("no repository was given")
	}
	return fault.New(nil, "%s has no backups, although this host has applied some: is the repository mounted?",
		p.s.src)
}

// end returns the last entry of the master that is replaced by a promotion of that id.
func end(log history.Sight, id string) history.Ref {
	for _, e := range slices.Backward(log.Epochs) {
		switch {
		case id != "" && e.Promotion == id:
			continue
		case e.Kind.Closes():
			return e.Before
		}
		return e.Head
	}
	return history.Ref{}
}

// lookBack records the master's last increment, and those that are not applied.
func (p *promotion) lookBack(ctx context.Context, last history.Ref, record *node.PromotionReport) {
	own := p.s.state.current.Applied.Entry
	if r, err := p.s.source.log.Read(ctx, last.Name); err == nil {
		record.Replaced = r.Host
	}
	if r, ok, err := p.s.source.log.NewestIncrement(ctx, last); ok && err == nil && r.Epoch == last.Epoch {
		record.Newest = &node.Newest{Increment: r.Data.File, Boundary: incrementOf(r).Boundary(), Created: r.Created,
			Age: p.Now().Sub(r.Created).Round(time.Second).Seconds()}
	}
	var missing []node.Missing
	tids := maxMissing
	for at := last.Name; at.Compare(own.Name) > 0 && len(missing) < maxMissing && ctx.Err() == nil; {
		r, err := p.s.source.log.Read(ctx, at)
		switch {
		case err != nil:
			missing = append(missing, node.Missing{Increment: at.Path(), Why: err.Error()})
		case r.Data != nil:
			m := node.Missing{Increment: r.Data.File, Boundary: incrementOf(r).Boundary(),
				Transactions: r.Data.Transactions, Why: "not applied"}
			if !p.NoDrain && !p.DryRun {
				m.TIDs = p.tidsOf(ctx, r, tids)
				tids -= len(m.TIDs)
			}
			missing = append(missing, m)
		}
		switch {
		case err != nil && at.Number > 0:
			at.Number--
		case err != nil, r.Kind == history.Full, r.Previous == nil: // a full has everything before
			at = own.Name
		default:
			at = r.Previous.Name
		}
	}
	slices.Reverse(missing)
	record.Missing = append(record.Missing, missing...)
	record.Unapplied = len(missing)
}

// tidsOf returns the tids of an increment that are not here, if it is intact, at most most.
func (p *promotion) tidsOf(ctx context.Context, r history.Record, most int) (tids []filestorage.TID) {
	at := p.s.state.current.Applied.LastTID
	if most <= 0 || r.Data.LastTID <= at {
		return nil
	}
	tids, err := transactionsOf(ctx, p.s.src, incrementOf(r), at, most)
	if err != nil {
		p.s.logger.Info("the transactions of an increment are not known", "increment", r.Data.File, "err", err)
	}
	return tids
}
