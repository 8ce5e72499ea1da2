package auditor

import (
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/health/audit"
)

// Policy returns the retention of a repository or a target, or nil if it is unknown. A nil Policy knows none.
type Policy func(site.Address) audit.Retains

// Apply gives the copies of OpenSite their retention, which is resolved only if a chain is missing.
func (p Policy) Apply(s audit.Site, repo site.Address, targets []site.Address) {
	if p == nil {
		return
	}
	for i, where := range append([]site.Address{repo.AsPath()}, targets...) {
		s.Copies[i].Policy = func() audit.Retains { return p(where) }
	}
}
