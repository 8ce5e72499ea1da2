package catalog

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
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
		if c.isGone(ctx, file) {
			continue
		}
		c.leaveOut(file, "no log entry or .dat file lists this increment; its backup was interrupted or is still "+
			"running")
	}
	c.Chains, c.Others = chains, append(c.Others, more...)
	return err
}

// isGone reports whether a file was removed since it was listed, as by a prune.
func (c *Catalog) isGone(ctx context.Context, file string) bool {
	return errors.Is(streams.TryOpen(ctx, c.Repo.Source(), file), fs.ErrNotExist)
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
	fork, ofMaster := forkOf(promotions[len(promotions)-1]), map[filestorage.TID]repository.Stamp{}
	var current repository.Stamp // the last chain of the log
	for _, chain := range repository.ByChain(c.Past.Increments) {
		current = chain[0].Stamp
		for _, inc := range chain {
			if inc.Entry.Epoch == epoch {
				ofMaster[inc.Entry.Data.FirstTID], ofMaster[inc.Entry.Data.LastTID] = current, current
			}
		}
	}
	unlogged := slices.Clone(c.Chains[logged+1:])
	c.Chains = c.Chains[:logged+1]
	for _, chain := range unlogged {
		beyond, vouchers := true, map[repository.Stamp]bool{}
		if c.options.Skim {
			c.Decisive[chain.Stamp] = true
		} else {
			beyond, vouchers, err = c.afterFork(ctx, chain, fork, ofMaster, current)
		}
		switch {
		case vouchers[current]:
			c.Chains, c.Decisive[current] = append(c.Chains, chain), true
		case err != nil && !fault.IsDamage(err) && !errors.Is(err, backend.ErrSealed):
			return err
		case err != nil, len(vouchers) > 0: // a recovery of it reports the error; older vouchers may be abridged
			c.Chains, c.unsure[chain.Stamp] = append(c.Chains, chain), true
			maps.Copy(c.Decisive, vouchers)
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

// afterFork reports whether a chain has transactions after the one of a promotion. vouchers are the chains of the log
// whose entries show one of those to be the new master's. The search ends when the current chain is among them.
func (c *Catalog) afterFork(ctx context.Context, chain repository.Chain, fork filestorage.TID,
	ofMaster map[filestorage.TID]repository.Stamp, current repository.Stamp) (beyond bool,
	vouchers map[repository.Stamp]bool, _ error) {
	vouchers = map[repository.Stamp]bool{}
	for _, inc := range chain.Increments {
		unverified := map[repository.Stamp]bool{}
		isEnough, err := Fold(ctx, c.Repo, inc, PastDamage(hasTID(func(tid filestorage.TID) bool {
			if beyond = beyond || tid > fork; tid > fork && ofMaster[tid] != "" {
				unverified[ofMaster[tid]] = true
			}
			return unverified[current]
		})))
		if err != nil {
			return beyond, vouchers, err
		}
		if maps.Copy(vouchers, unverified); isEnough {
			break
		}
	}
	return beyond, vouchers, nil
}

// contend marks the last of some chains as decisive, and those that take its place if it proves to be stale.
func (c *Catalog) contend(chains []repository.Chain) {
	for _, chain := range slices.Backward(chains) {
		if c.Decisive[chain.Stamp] = true; !c.unsure[chain.Stamp] {
			return
		}
	}
}

// newestLast puts the chain with the newest transaction last, if a clock that was ahead may have put another one
// there. Only stamps order the chains of repozo, and after a wrong clock it goes on with those of the right one.
func (c *Catalog) newestLast(ctx context.Context) error {
	chains, last := c.Chains, len(c.Chains)-1
	seen := last // the newest chain that repozo sees now
	for seen >= 0 && chains[seen].Last().Entry == nil && repository.IsAhead(chains[seen].Stamp.Time(), c.now) {
		seen--
	}
	c.contend(chains)
	c.contend(chains[:seen+1])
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
