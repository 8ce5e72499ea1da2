package main

import (
	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/auditor"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/copies/placement"
	"zodbrepl/incremental/retention"
	"zodbrepl/transport"
)

// policiesOf returns the retention that the settings and the URLs give the copies of a command's database. Without
// prunesTargets, the keep settings select no chains for a target.
func policiesOf(c *app.Common, prunesTargets bool) auditor.Policy {
	return func(where site.Address, isTarget bool) (p placement.Policies) {
		if keep, err := keepOf(c, where); err == nil && keep != (retention.Keep{}) { // prune reports an error
			p.OfPrune = keep.Retains
		}
		for _, url := range []site.Address{where, where.Among(c.DB.Configured.Targets...)} {
			if keep, _ := transport.KeepOf(url.String()); keep != (retention.Keep{}) { // the URL was checked
				p.OfShip = keep.Retains
				return p
			}
		}
		if prunesTargets || !isTarget {
			p.OfShip = p.OfPrune
		}
		return p
	}
}

// configuredPolicies is policiesOf for a command that has no option --prune-targets.
func configuredPolicies(c *app.Common) auditor.Policy {
	return func(where site.Address, isTarget bool) placement.Policies {
		ship, _ := app.Resolve[*shipOptions](shipCommand(), c) // ship reports an invalid setting
		return policiesOf(c, ship.pruneTargets)(where, isTarget)
	}
}

// keepOf returns the policy that a prune of a copy would have.
func keepOf(c *app.Common, where site.Address) (retention.Keep, error) {
	o, err := pruneOptionsFor(c, where)
	if err != nil {
		return retention.Keep{}, err
	}
	p, err := o.policy()
	return p.Keep, err
}
