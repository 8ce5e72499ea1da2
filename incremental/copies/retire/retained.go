package retire

import (
	"context"
	"slices"

	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/holds"
	"zodbrepl/incremental/copies/placement"
	"zodbrepl/incremental/repository"
)

// retained returns those of the chains of a target that a policy of the site retains, that of the target included, or
// that a hold keeps there. known and recorded have all that is known of them.
func (s Site) retained(ctx context.Context, target *Copy, sole []Chain, known stock,
	recorded []auditstate.Reach) []Chain {
	if len(sole) == 0 {
		return nil
	}
	isRetained := map[repository.Stamp]bool{}
	for _, c := range slices.Concat(s.Copies[:1], s.heirs(ctx, target), []*Copy{target}) {
		isExpired := expiredIn(ctx, c, known, recorded)
		for _, chain := range sole {
			isRetained[chain.Chain] = isRetained[chain.Chain] || !isExpired[chain.Chain]
		}
	}

	if target.Err == nil {
		record, err := holds.Read(ctx, target.Place, s.Now)
		if err != nil {
			return sole
		}
		// A copy that lags has its own policy, and a standby needs only the newest chain.
		for _, h := range record.Holds {
			for _, held := range h.Chains {
				isRetained[held.Chain] = isRetained[held.Chain] || h.Kind != holds.Lag
			}
		}
	}
	return slices.DeleteFunc(sole, func(c Chain) bool { return !isRetained[c.Chain] })
}

// expiredIn returns the chains that the policy of a copy lets expire. If a name cannot be read, none has expired.
func expiredIn(ctx context.Context, c *Copy, known stock, recorded []auditstate.Reach) map[repository.Stamp]bool {
	isExpired := map[repository.Stamp]bool{}
	for chain, v := range verdictsIn(ctx, c, known, recorded) {
		isExpired[chain] = v.Retention == placement.Expired
	}
	return isExpired
}

// verdictsIn judges each known chain by the policy and the marks of a copy. After an error it judges none.
func verdictsIn(ctx context.Context, c *Copy, known stock,
	recorded []auditstate.Reach) map[repository.Stamp]placement.Verdict {
	facts, err := known.facts(ctx)
	if err != nil {
		return nil
	}
	facts.Chains = append(facts.Chains, auditstate.ChainsOf(recorded)...)

	of := placement.Copy{Policy: c.Retains}
	if c.Err == nil { // without its marks, it retains more
		listing, _ := repository.ReadLog(c.Place).Listing(ctx)
		of.GivenUp, _ = repository.GivenUpRanges(ctx, c.Place, listing)
	}
	verdicts := map[repository.Stamp]placement.Verdict{}
	for _, v := range placement.Decide(of, facts) {
		verdicts[v.Stamp] = v
	}
	return verdicts
}

// facts returns the chains and the names of the copies.
func (s stock) facts(ctx context.Context) (known placement.Known, _ error) {
	for _, c := range s {
		names, err := repository.ReadNames(ctx, c.Source())
		if err != nil {
			return known, err
		}
		var chains []placement.Chain
		for _, stored := range c.Stored {
			chains = append(chains, placement.ChainOf(c.Repo, stored.Increments))
		}
		for _, name := range names {
			at, err := c.Repo.LocateName(ctx, c.Stored, name)
			if err != nil {
				return known, err
			}
			if at.Absence == "" {
				chains[at.Chain].IsNamed = true
			}
		}
		known.Names = append(known.Names, names...)
		known.Chains = append(known.Chains, chains...)
	}
	return known, nil
}
