package auditor

import (
	"sync"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/copies/audit"
	"zodbrepl/incremental/copies/placement"
)

// Policy returns the retention of the repository or a target. A nil Policy knows none.
type Policy func(where site.Address, isTarget bool) placement.Policies

// Apply gives the first copies of OpenSite their retention, which is resolved only when it is needed.
func (p Policy) Apply(s audit.Site, repo site.Address, targets []site.Address) {
	if p == nil {
		return
	}
	for i, where := range append([]site.Address{repo.AsPath()}, targets...) {
		s.Copies[i].Policies = sync.OnceValue(func() placement.Policies { return p(where, i > 0) })
	}
}
