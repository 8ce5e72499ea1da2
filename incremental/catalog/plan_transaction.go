package catalog

import (
	"context"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/catalog/readonce"
	"zodbrepl/incremental/repository"
)

// chooseTransaction is chooseMoment, but prefers a chain that has the transaction by which the moment was given. After
// Data.fs was replaced, several chains may span a tid that only one of them has.
func (p *Plan) chooseTransaction(ctx context.Context) (repository.Chain, error) {
	first, err := p.chooseMoment(ctx)
	tid := p.At.GivenTID()
	if err != nil || tid == 0 {
		return first, err
	}
	candidates := slices.DeleteFunc(p.order(), func(c repository.Chain) bool {
		if c.Increments[0].Entry == nil {
			return false // only reading shows its span
		}
		r, err := p.runsOf(ctx, c.Increments)
		return err != nil || !r.spans(p.At.TID)
	})
	if !slices.ContainsFunc(candidates, func(c repository.Chain) bool { return c.Stamp != first.Stamp }) {
		return first, ctx.Err()
	}
	named := p.namedChain(ctx, tid)
	if i := slices.IndexFunc(candidates, func(c repository.Chain) bool { return c.Stamp == named }); i > 0 {
		candidates = slices.Concat(candidates[i:i+1], candidates[:i], candidates[i+1:])
	}
	for _, c := range candidates {
		if c, err = p.Whole(ctx, c); err != nil {
			return c, err
		}
		if r, err := p.runsOf(ctx, c.Increments); err == nil && r.has(p.At.TID) && p.has(ctx, c.Increments, tid) {
			p.Ended = 0
			return c, nil
		}
	}
	return first, ctx.Err()
}

// namedChain returns the chain that the newest name of a transaction keeps, or "".
func (p *Plan) namedChain(ctx context.Context, tid filestorage.TID) repository.Stamp {
	names, _ := repository.ReadNames(ctx, p.Source()) // without its name, any chain that has the transaction will do
	for _, m := range slices.Backward(names) {
		if m.TID != tid {
			continue
		}
		if at, err := p.Repo.LocateName(ctx, p.Chains, m); err == nil && at.Absence == "" {
			return p.Chains[at.Chain].Stamp
		}
	}
	return ""
}

// Replaced returns Ended if a recovery that ends with the transaction last is not the state at the moment, and else 0.
// The state before a transaction is that of its own chain, whatever another chain had at that time.
func (p *Plan) Replaced(ctx context.Context, last filestorage.TID) filestorage.TID {
	if tid := p.At.GivenTID(); last < p.Ended && (tid == 0 || !p.has(ctx, p.Chain, tid)) {
		return p.Ended
	}
	return 0
}

// has reports whether one of the increments is known to have a transaction. It reads the one that spans the tid,
// unless that begins or ends with it. Damage is left to the recovery, which reports it if it needs those bytes.
func (p *Plan) has(ctx context.Context, incs []repository.Increment, tid filestorage.TID) bool {
	for _, inc := range incs {
		switch s, err := p.SpanOf(ctx, inc); {
		case err != nil || s.First > tid:
			return false
		case s.First == tid || s.Last == tid:
			return true
		case s.Last > tid:
			readonce.Expect(p.Source(), inc) // the recovery reads it too
			has, _ := Fold(ctx, p.Repo, inc, PastDamage(hasTID(func(t filestorage.TID) bool { return t == tid })))
			return has
		}
	}
	return false
}

// hasTID is the visitor that looks for a transaction.
func hasTID(wanted func(filestorage.TID) bool) Visitor[bool] {
	return func(scan *filestorage.Checker) func() bool {
		found := false
		scan.OnTransaction = func(_ int64, h filestorage.TxnHeader) error {
			found = wanted(h.TID) || found
			return nil
		}
		return func() bool { return found }
	}
}
