package site

import (
	"zodbrepl/incremental/copies/placement"
	"zodbrepl/incremental/retention"
	"zodbrepl/transport"
)

// Retention has the settings that say what the copies of a database keep.
type Retention struct {
	Keep          retention.Keep // of each copy whose URL has no rules of its own
	CutChains     bool
	QuarantineAge retention.Age
	PrunesTargets bool
	TimeZone      string // in which the site's days begin; "": it is not set
}

// Retention returns the settings as they are now. A service must not prune by a policy that has since been raised.
func (d Database) Retention() (Retention, error) {
	if d.Site.ReadRetention == nil {
		return Retention{}, nil
	}
	var name string
	if d.of.Selected != nil {
		name = d.of.Selected.Name
	}
	return d.Site.ReadRetention(name)
}

// Keep returns what a prune with the configured retention keeps in the copy. The zero value prunes nothing.
func (c Copy) Keep() (retention.Keep, error) {
	r, err := c.of.Retention()
	if err != nil {
		return retention.Keep{}, err
	}
	return c.KeepBy(r.Keep)
}

// KeepBy is Keep for a general policy. The rules in the URL of the copy take precedence. Those of its URL in the
// configuration replace the general policy, if there is one.
func (c Copy) KeepBy(general retention.Keep) (retention.Keep, error) {
	if general == (retention.Keep{}) {
		return transport.KeepOf(c.String())
	}
	keep, err := c.keepInURL()
	if err == nil && keep == (retention.Keep{}) {
		return general, nil
	}
	return keep, err
}

// keepInURL returns the rules in the URL of the copy, or else in its URL in the configuration.
func (c Copy) keepInURL() (retention.Keep, error) {
	keep, err := transport.KeepOf(c.String())
	if err != nil || keep != (retention.Keep{}) {
		return keep, err
	}
	now, err := c.of.reread()
	if err != nil {
		return keep, err
	}
	return transport.KeepOf(c.Among(now.Configured.Targets...).String())
}

// Policies returns the chains that a prune keeps in the copy, and those that are sent to it. A target that nobody
// prunes gets all chains, unless its URL has rules.
func (c Copy) Policies() (p placement.Policies) {
	r, unknown := c.of.Retention() // prune reports the errors
	if keep, err := c.KeepBy(r.Keep); unknown == nil && err == nil && keep != (retention.Keep{}) {
		p.OfPrune = keep.Retains
	}
	isPruned := r.PrunesTargets
	if c.of.PrunesTargets != nil {
		isPruned = *c.of.PrunesTargets
	}

	if keep, _ := c.keepInURL(); keep != (retention.Keep{}) {
		p.OfShip = keep.Retains
	} else if isPruned || c.Kind == Own {
		p.OfShip = p.OfPrune
	}
	return p
}
