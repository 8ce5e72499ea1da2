package retire

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
)

// Target plans the retirement of one of the Copies, with all disks that take turns at its path.
func (s Survey) Target(ctx context.Context, c *Copy) (Plan, error) {
	if c == s.Copies[0] {
		return s.formerRepository(ctx)
	}
	p := newPlan(c.Name())
	remaining, problems := s.remaining(ctx, c)
	p.Apply = func(ctx context.Context) error {
		s.noteChains(ctx, remaining)
		return s.forgetTarget(ctx, c)
	}

	found, unread := readCatalog(ctx, c)
	var sole []Chain
	if unread == nil {
		sole, unread = remaining.missing(ctx, found)
	}
	known := remaining
	if unread == nil {
		known = append(slices.Clone(remaining), found)
		count := len(sole)
		p.add(s.retained(ctx, c, sole, known, nil))
		if count -= len(p.Sole); count > 0 {
			p.Problems = append(p.Problems, "no other copy has "+fault.Count(count, "chain")+" that no policy retains")
		}
		unread = s.incomplete(ctx, c, found)
	}
	if unread != nil {
		p.Problems = append(p.Problems, unreadable(c, unread))
		s.addRecorded(ctx, &p, c, remaining)
	}
	s.addAway(ctx, &p, c, remaining)

	p.NeedsDiscard = p.IsUnknown || len(p.Sole) > 0
	if p.NeedsDiscard {
		p.Problems = append(p.Problems, problems...)
		p.Save = Lines(s.saveStep(ctx, c, p.Sole, known), p.Save)
	}
	p.Problems = append(p.Problems, s.unconfigured(remaining)...)
	p.Afterwards = s.afterTarget(c)
	if unread == nil && hasQuarantine(found) {
		p.Problems = append(p.Problems, "it has files in quarantine or of a stale master, which were not compared")
	}
	return p, ctx.Err()
}

func (p *Plan) add(sole []Chain) {
	for _, c := range sole {
		if !hasChain(p.Sole, c.Chain) {
			p.Sole = append(p.Sole, c)
		}
	}
	slices.SortFunc(p.Sole, func(a, b Chain) int { return cmp.Compare(a.Chain, b.Chain) })
}

// incomplete returns why the catalog of a target may not show all that the target has.
func (s Site) incomplete(ctx context.Context, c *Copy, found *catalog.Catalog) error {
	hint, _ := s.hint(ctx, c)
	switch {
	case found.Past.Head.Compare(hint.Log.Head.Name) < 0:
		return errors.New("it does not have the last shipment: it is not mounted, is another disk, or has lost files")
	case len(found.Others) > 0:
		return found.Others[0]
	}
	return nil
}

// addRecorded adds what this host remembers of a target. Only an audit notes the chains that other hosts have sent.
func (s Site) addRecorded(ctx context.Context, p *Plan, c *Copy, remaining stock) {
	hint, _ := s.hint(ctx, c)
	disk := auditstate.Away{Head: hint.Log.Head}
	wasAudited, areRead := false, true
	for _, of := range s.audits(c) {
		chains, err := of.Reaches(ctx)
		disk.Chains = append(disk.Chains, chains...)
		areRead = areRead && err == nil
		wasAudited = wasAudited || !of.Read(ctx, auditstate.Present).Since.IsZero()
	}

	sole, isKnown := remaining.missingByRecord(ctx, disk)
	sole = s.retained(ctx, c, sole, remaining, disk.Chains)
	p.add(sole)
	if isKnown && wasAudited && areRead && disk.Head != (history.Ref{}) {
		p.Problems = append(p.Problems, "its chains were taken from this host's records")
	} else {
		p.IsUnknown = true
		p.Problems = append(p.Problems, "this host has no complete record of its chains")
	}
	if p.IsUnknown || len(sole) > 0 {
		p.Save = fault.Stepf("if %s can be made readable, do that, and repeat this command", c.Name())
	}
}

// addAway adds the chains of the disks that have been at the path of a target.
func (s Site) addAway(ctx context.Context, p *Plan, c *Copy, remaining stock) {
	count := 0
	for _, of := range s.audits(c) {
		for _, disk := range of.AwayDisks(ctx) {
			sole, isKnown := remaining.missingByRecord(ctx, disk)
			sole = s.retained(ctx, c, sole, remaining, disk.Chains)
			p.add(sole)
			p.IsUnknown = p.IsUnknown || !isKnown
			if len(sole) > 0 || !isKnown {
				count++
			}
		}
	}
	if count > 0 {
		p.Problems = append(p.Problems,
			"recovery points may be only on "+fault.Count(count, "disk")+" that this path has had before")
		p.Save = Lines(p.Save, fault.Stepf("mount each earlier disk at %s in turn, and repeat this command", c.Name()))
	}
}
