package site

import (
	"context"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/placement"
	"zodbrepl/incremental/copies/siterecord"
	"zodbrepl/incremental/hints"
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
	// Unclear is the refusal of an age that could be minutes or months. It counts as months, which retain more.
	Unclear error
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
	if general == (retention.Keep{}) && c.recalled == (retention.Keep{}) {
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
	if c.recalled != (retention.Keep{}) {
		return c.recalled, nil
	}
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

// HasPolicy reports whether this host knows what the copy is to have.
func (c Copy) HasPolicy() bool { return c.Kind != Remembered || c.recalled != retention.Keep{} }

// WithPolicy returns the copies for which HasPolicy is true.
func (all Copies) WithPolicy() Copies { return all.where(Copy.HasPolicy) }

// Recall gives each remembered target the policy that it had at its last shipment, so that a prune without the
// configuration holds the same chains. It leaves out those whose names are no longer valid.
func (all Copies) Recall(ctx context.Context) Copies {
	isValid := func(c Copy) bool { return c.Kind != Remembered || transport.CheckTarget(c.String()) == nil }
	return convert(all.where(isValid), func(c Copy) Copy {
		if c.Kind == Remembered {
			c.recalled = c.recall(ctx)
		}
		return c
	})
}

// recall returns the rules in the URL of the last shipment, or else those that a configuration gave the target. A
// target that was only ever copied as a whole, like a tape, is owed no later chain.
func (c Copy) recall(ctx context.Context) retention.Keep {
	repo := backend.Dir(c.of.Repository.Local())
	hint := hints.ReadTarget(ctx, repo, c.Name)
	if hint.IsWholeCopy {
		return retention.Keep{}
	}
	if options := hint.Keep.Query; options != "" {
		keep, err := transport.KeepOf("file:///target?" + options)
		if err != nil { // a later release has written them
			return retention.Keep{Last: -1}
		}
		return keep
	}
	if c.of.Configured.Repository.Name != "" { // the configuration no longer has this target
		return retention.Keep{}
	}
	return siterecord.LastPolicy(ctx, repo, c.Name)
}
