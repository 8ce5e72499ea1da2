package restore

import (
	"context"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/catalog"
)

// transaction returns the tid by which the moment was given: its own, or the one that it is before. It is 0 for a
// time.
func (m Moment) transaction() filestorage.TID {
	switch {
	case m.TID == 0:
		return 0
	case m.Named || m.Exact:
		return m.TID
	case m.BeforeTID:
		return m.TID + 1
	}
	return 0
}

// chooseTransaction is chooseMoment, but prefers a chain that has the transaction by which the moment was given. After
// Data.fs was replaced, several chains may span a tid that only one of them has.
func (r *recovery) chooseTransaction(ctx context.Context, chains []repository.Chain) (repository.Chain, error) {
	first, err := r.chooseMoment(ctx, chains)
	tid := r.At.transaction()
	if err != nil || tid == 0 {
		return first, err
	}
	candidates := slices.DeleteFunc(r.order(chains), func(c repository.Chain) bool {
		if c.Increments[0].Entry == nil {
			return false // only reading shows its span
		}
		s, err := r.survey(ctx, c)
		return err != nil || r.At.TID < s.from() || s.last < r.At.TID
	})
	if !slices.ContainsFunc(candidates, func(c repository.Chain) bool { return c.Stamp != first.Stamp }) {
		return first, ctx.Err()
	}
	named := r.namedChain(ctx, chains, tid)
	if i := slices.IndexFunc(candidates, func(c repository.Chain) bool { return c.Stamp == named }); i > 0 {
		candidates = slices.Concat(candidates[i:i+1], candidates[:i], candidates[i+1:])
	}
	for _, c := range candidates {
		if s, err := r.survey(ctx, c); err == nil && s.from() <= r.At.TID && r.has(ctx, c.Increments, tid) {
			r.ended = 0
			return c, nil
		}
	}
	return first, ctx.Err()
}

// namedChain returns the chain that the newest name of a transaction keeps, or "".
func (r *recovery) namedChain(ctx context.Context, chains []repository.Chain, tid filestorage.TID) repository.Stamp {
	names, _ := repository.ReadNames(ctx, r.Source) // without its name, any chain that has the transaction will do
	for _, m := range slices.Backward(names) {
		if m.TID != tid {
			continue
		}
		if at, err := r.repo.LocateName(ctx, chains, m); err == nil && at.Absence == "" {
			return chains[at.Chain].Stamp
		}
	}
	return ""
}

// has reports whether one of the increments is known to have a transaction. It reads the one that spans the tid,
// unless that begins or ends with it. Damage is left to the recovery, which reports it if it needs those bytes.
func (r *recovery) has(ctx context.Context, incs []repository.Increment, tid filestorage.TID) bool {
	for _, inc := range incs {
		switch s, err := r.spanOf(ctx, inc); {
		case err != nil || s.first > tid:
			return false
		case s.first == tid || s.last == tid:
			return true
		case s.last > tid:
			has, _ := catalog.Fold(ctx, r.repo, inc, catalog.PastDamage(hasTID(tid)))
			return has
		}
	}
	return false
}

// hasTID is the visitor that looks for a transaction.
func hasTID(tid filestorage.TID) catalog.Visitor[bool] {
	return func(scan *filestorage.Checker) func() bool {
		found := false
		scan.OnTransaction = func(_ int64, h filestorage.TxnHeader) error { found = found || h.TID == tid; return nil }
		return func() bool { return found }
	}
}
