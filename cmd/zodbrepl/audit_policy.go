package main

import (
	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/auditor"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/health/audit"
)

// auditPolicy returns the retention that the settings and the URLs give the copies of a command's database.
func auditPolicy(c *app.Common) auditor.Policy {
	return func(where site.Address) audit.Retains {
		o, err := pruneOptionsFor(c, where)
		if err != nil {
			return nil // prune reports that
		}
		p, err := o.policy()
		if err != nil || p.Keep == (retention.Keep{}) {
			return nil
		}
		return p.Keep.Retains
	}
}
