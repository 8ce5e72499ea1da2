package restore

import (
	"context"
	"slices"

	"zodbrepl/incremental/repository"
)

// newestLast puts the chain with the newest transaction last, if a clock that was ahead may have put another one
// there. Only stamps order the chains of repozo, and after a wrong clock it goes on with those of the right one.
func (r *recovery) newestLast(ctx context.Context, chains []repository.Chain) ([]repository.Chain, error) {
	last := len(chains) - 1
	seen := last // the newest chain that repozo sees now
	for seen >= 0 && chains[seen].Last().Entry == nil && repository.IsAhead(chains[seen].Stamp.Time(), r.now) {
		seen--
	}
	if seen < 0 || seen == last || r.Until != "" {
		return chains, nil
	}
	ahead, err := r.spanOf(ctx, chains[last].Last())
	var other span
	if err == nil {
		other, err = r.spanOf(ctx, chains[seen].Last())
	}
	if err != nil && ctx.Err() == nil {
		r.Log.Warn("a chain has a stamp in the future, and it is not known whether an earlier one is newer", "chain",
			chains[last].Stamp, "err", err)
	}
	if err != nil || other.last <= ahead.last {
		return chains, ctx.Err()
	}
	return slices.Concat(chains[:seen], chains[seen+1:], chains[seen:seen+1]), nil
}
