package retire

import (
	"context"
	"slices"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/placement"
	"zodbrepl/internal/fault"
)

// heirs returns the targets that could take the chains of one: the configured ones, or else those of other jobs.
func (s Site) heirs(ctx context.Context, of *Copy) []*Copy {
	var configured, others []*Copy
	for _, c := range s.Copies[1:] {
		_, isShippedTo := s.hint(ctx, c)
		switch {
		case c == of:
		case c.ConfiguredIn != "":
			configured = append(configured, c)
		case c.Err == nil && (isShippedTo || !s.IsConfigured):
			others = append(others, c)
		}
	}
	if len(configured) > 0 {
		return configured
	}
	return others
}

// saveStep returns how to save the chains that were read in a target, and sets IsRetained in each of sole.
func (s Site) saveStep(ctx context.Context, from *Copy, sole []Chain, known stock) fault.Step {
	heirs := s.heirs(ctx, from)
	var takers []*Copy
	ship := fault.Run("ship", "--all")
	for _, heir := range heirs {
		isAnyNew, isAnyGivenUp := markRetained(ctx, heir, sole, known)
		if isAnyNew {
			takers = append(takers, heir)
		}
		if isAnyGivenUp {
			ship = fault.Run("ship", "--all", "--deleted")
		}
	}

	var wereRead bool
	var expired int
	for _, c := range sole {
		wereRead = wereRead || !c.Last.IsZero()
		if !c.IsRetained && !c.Last.IsZero() {
			expired++
		}
	}
	const longer = "add a target with a longer policy, such as ?keep-last=-1 in its URL, or give that policy to " +
		"another one; then repeat this command"
	switch {
	case !wereRead:
		return fault.Step{}
	case len(heirs) == 0:
		return fault.Text("no other target remains: to save them, add one to the configuration or give it with " +
			"--target, and repeat this command, which then shows the ship --all")
	case len(takers) == 0:
		return fault.Text("no remaining target retains them, so ship --all would not send them: " + longer)
	case expired > 0:
		return fault.Stepf("%s\nthat leaves out %s, which no remaining target retains: "+longer,
			s.shipStep(ctx, ship, from, takers), fault.Count(expired, "chain"))
	}
	return s.shipStep(ctx, ship, from, takers)
}

// markRetained sets IsRetained in the chains that a target would take. It reports whether any is new, and whether a
// prune has given up one of the new ones there.
func markRetained(ctx context.Context, heir *Copy, sole []Chain, known stock) (isAnyNew, isAnyGivenUp bool) {
	verdicts := verdictsIn(ctx, heir, known, nil)
	for i, c := range sole {
		if v := verdicts[c.Chain]; v.Retention != placement.Expired && !c.IsRetained && !c.Last.IsZero() {
			sole[i].IsRetained = true
			isAnyNew = true
			isAnyGivenUp = isAnyGivenUp || v.Presence == placement.GivenUp
		}
	}
	return isAnyNew, isAnyGivenUp
}

// shipStep returns the shipment of the chains of a target to others.
func (s Site) shipStep(ctx context.Context, ship fault.Command, from *Copy, to []*Copy) fault.Step {
	isDonor := s.IsConfigured && from.ConfiguredIn != ""
	if !isDonor && from.Dir == "" {
		return fault.Stepf("to save them, add %s to the targets in the configuration, and retire it with that "+
			"configuration; that shows the ship --all", keepingAll(from.Address))
	}

	if !isDonor {
		ship = ship.With("-r", from.Dir)
	}
	if !isDonor || to[0].ConfiguredIn == "" {
		for _, c := range to {
			ship = ship.With("--target", c.Address)
		}
	}
	if backend.AbilitiesOf(from.Place).Has(backend.IsEncrypted) {
		ship = ship.With("--key", "RECOVERY.KEY")
	}

	step := fault.Stepf("to save them first: %s", ship)
	for _, c := range to {
		if _, isShippedTo := s.hint(ctx, c); !isShippedTo && !isDonor {
			step = Lines(step, fault.Stepf("then put that target in service: %s",
				fault.Run("ship", "--target", c.Address)))
		}
	}
	return step
}

// keepingAll returns a URL whose backups no prune removes. This host does not remember the policy of a former target,
// and the general one may be shorter.
func keepingAll(url string) string {
	base, query, _ := strings.Cut(url, "?")
	options := slices.DeleteFunc(strings.Split(query, "&"), func(option string) bool {
		return option == "" || strings.HasPrefix(option, "keep-")
	})
	return base + "?" + strings.Join(append(options, "keep-last=-1"), "&")
}

// afterTarget returns what the operator must change for a retired target.
func (s Survey) afterTarget(c *Copy) fault.Step {
	const otherwise = ": the next shipment there would put it back in service"
	step := fault.Stepf("if a cron line, a unit or another host still ships to %s, remove it there"+otherwise,
		c.Name())
	if c.ConfiguredIn != "" {
		step = fault.Stepf("remove the entry for %s from %s, also on the other hosts, and restart a live backup "+
			"that is not the service's"+otherwise, c.Name(), c.ConfiguredIn)
	}

	const follow = " gets no further backups: set its from to another copy, or stop its watch"
	if c.Err != nil {
		return Lines(step, fault.Text("a standby that follows this target"+follow))
	}
	for _, r := range s.reports {
		if r.in == c && s.follows(r) {
			step = Lines(step, fault.Stepf("the standby %s follows this target, and"+follow, r.name()))
		}
	}
	return step
}

// hasQuarantine reports whether a copy has transactions outside its history, which no shipment sends.
func hasQuarantine(c *catalog.Catalog) bool {
	for name := range c.Repo.AllNames() {
		if strings.Contains(name, "quarantine") {
			return true
		}
	}
	return len(c.Past.Stale) > 0
}
