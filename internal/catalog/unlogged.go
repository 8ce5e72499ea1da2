package catalog

import (
	"context"
	"errors"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// The log orders what has an entry. These rules place the files that have none: repozo has written them, or a run that
// could not publish them.

func (c *Catalog) leaveOut(file, why string) {
	c.LeftOut = append(c.LeftOut, repository.Problem{File: file, Err: errors.New("left out: " + why)})
	c.options.Log.Warn("left out: "+why, "increment", file)
}

// addUnlisted adds the increments that repozo made but no .dat lists.
func (c *Catalog) addUnlisted(ctx context.Context) error {
	if c.options.Skim {
		return nil
	}
	chains, left, more, err := c.Repo.AddUnlisted(ctx, c.Chains)
	for _, file := range left {
		c.leaveOut(file, "no log entry or .dat file lists this increment; its backup was interrupted or is still "+
			"running")
	}
	c.Chains, c.Others = chains, append(c.Others, more...)
	return err
}

const afterPromotion = "no log entry lists this increment, and another host was promoted since"

// dropStale leaves out what a stale master may have written: it could list its files in a .dat, but not publish them.
// These are the deltas after the last entry of an earlier epoch, and the chains after the last one of the log that
// have transactions after the promotion and none of the new master.
func (c *Catalog) dropStale(ctx context.Context) error {
	epoch, logged := c.Past.Head.Epoch, -1
	for i, chain := range c.Chains {
		incs, n := chain.Increments, len(chain.Increments)
		for n > 0 && incs[n-1].Entry == nil {
			n--
		}
		if n == 0 {
			continue
		}
		if logged = i; n < len(incs) && incs[n-1].Entry.Epoch != epoch {
			c.leaveOut(incs[n].File, afterPromotion)
			c.Chains[i].Increments = incs[:n]
		}
	}
	if epoch < 2 || logged == len(c.Chains)-1 {
		return nil
	}
	promotions, err := c.promotions(ctx)
	if err != nil || len(promotions) == 0 {
		return err
	}
	fork, ofMaster := forkOf(promotions[len(promotions)-1]), map[filestorage.TID]bool{}
	for _, inc := range c.Past.Increments {
		if inc.Entry.Epoch == epoch {
			ofMaster[inc.Entry.Data.FirstTID], ofMaster[inc.Entry.Data.LastTID] = true, true
		}
	}
	unlogged := slices.Clone(c.Chains[logged+1:])
	c.Chains = c.Chains[:logged+1]
	for _, chain := range unlogged {
		var beyond, vouched bool
		if beyond = c.options.Skim; !beyond {
			beyond, vouched, err = c.afterFork(ctx, chain, fork, ofMaster)
		}
		switch {
		case fault.IsDamage(err), errors.Is(err, backend.ErrSealed), vouched: // a recovery of it reports the error
			c.Chains = append(c.Chains, chain)
		case err != nil:
			return err
		case beyond:
			c.leaveOut(chain.Increments[0].File, afterPromotion+"; it counts only if it has a transaction of that "+
				"host, or after the next backup there has added the entry")
		case logged < 0:
			c.Chains = append(c.Chains, chain)
		default: // the chain of the log has all that it has
			c.Chains, logged = slices.Insert(c.Chains, logged, chain), logged+1
		}
	}
	return nil
}

// afterFork reports whether a chain has transactions after the one of a promotion, and one of the new master's.
func (c *Catalog) afterFork(ctx context.Context, chain repository.Chain, fork filestorage.TID,
	ofMaster map[filestorage.TID]bool) (beyond, vouched bool, _ error) {
	for _, inc := range chain.Increments {
		found, err := Fold(ctx, c.Repo, inc, PastDamage(hasTID(func(tid filestorage.TID) bool {
			beyond = beyond || tid > fork
			return tid > fork && ofMaster[tid]
		})))
		if found || err != nil {
			return beyond, found, err
		}
	}
	return beyond, false, nil
}

// newestLast puts the chain with the newest transaction last, if a clock that was ahead may have put another one
// there. Only stamps order the chains of repozo, and after a wrong clock it goes on with those of the right one.
func (c *Catalog) newestLast(ctx context.Context) error {
	chains, last := c.Chains, len(c.Chains)-1
	seen := last // the newest chain that repozo sees now
	for seen >= 0 && chains[seen].Last().Entry == nil && repository.IsAhead(chains[seen].Stamp.Time(), c.now) {
		seen--
	}
	if seen < 0 || seen == last || c.options.ByStamp || c.options.Skim {
		return nil
	}
	ahead, err := c.SpanOf(ctx, chains[last].Last())
	var other Span
	if err == nil {
		other, err = c.SpanOf(ctx, chains[seen].Last())
	}
	if err != nil && ctx.Err() == nil {
		c.options.Log.Warn("a chain has a stamp in the future, and it is not known whether an earlier one is newer",
			"chain", chains[last].Stamp, "err", err)
	}
	if err == nil && other.Last > ahead.Last {
		c.Chains = slices.Concat(chains[:seen], chains[seen+1:], chains[seen:seen+1])
	}
	return ctx.Err()
}
