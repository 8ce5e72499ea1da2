package monitor

import (
	"context"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/coverage"
	"zodbrepl/incremental/copies/holds"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/restore/node"
)

// The longest logs whose older files are listed only to count the chains.
const (
	// onePageLog: a bucket sends all of its files in the one request that the newest chain needs anyway.
	onePageLog = 450
	// quickLog: a cluster manager waits for the status of a standby for only a few seconds.
	quickLog = 20_000
)

// listsAllChains reports whether the listing of a bucket is to include the older chains, since this host has no
// records of them.
func (c Copy) listsAllChains(src backend.Source) bool {
	r, ok := src.(*recalled)
	return ok && r.file == "" && c.inventory != nil && c.inventory.Entries <= onePageLog &&
		c.newest.Entry.Number <= onePageLog // a service lists only the end of the log
}

// readCoverage sets how far back each repository reaches, and the Notes.
func (s *Status) readCoverage(ctx context.Context, o StatusOptions) {
	now := clock.Now(ctx)
	site := coverage.Site{HasPatches: s.wantsPatches, Now: now}
	if len(o.Places) > 0 {
		site.Repository = backend.Dir(o.Places[0].Local)
	}
	for i := range s.Copies {
		c := &s.Copies[i]
		c.wasReachRead = !c.Standby
		if c.inventory != nil && c.Problem == "" && !s.isDamaged(*c) {
			c.completeInventory(ctx, o)
		}
		if c.Chains != nil && c.examined != nil {
			site.Copies = append(site.Copies, s.forCoverage(*c, o))
		}
		if c.unlogged == noBackupYet {
			c.Chains = new(0)
		}
		c.inventory = nil // it grows with the history
	}

	switch {
	case site.Repository == "":
	case s.isStandby():
		if own := o.Places[0].Source; o.Source != nil && o.Source.String() != own.String() {
			st, _, _ := node.ReadState(ctx, o.Data) // it was readable a moment ago
			s.Notes = coverage.FormerRepository(ctx, own, site.Repository, st.Zeros, now)
		}
	case s.InOrder() && len(site.Copies) > 0:
		s.Notes = site.Notes(ctx)
	}
}

// completeInventory sets Chains and Oldest, if they can be known.
func (c *Copy) completeInventory(ctx context.Context, o StatusOptions) {
	v := c.inventory
	switch {
	case !c.followed: // findFiles has listed what may be listed
	case o.Local != "":
		v.AddLogged(ctx, backend.Dir(o.Local))
	case c.names > 0: // findFiles has listed them for the older chains
	case !backend.AbilitiesOf(o.Source).Has(backend.StoresObjects) && v.Entries <= quickLog:
		if files, err := o.Source.List(ctx, ""); err == nil {
			v.AddFiles(files)
		}
	}
	if v.Count() > 0 {
		v.Finish(ctx)
	} else if c.examined != nil {
		v.FromRecords(ctx, auditstate.Of{Repository: backend.Dir(o.Places[0].Local), Copy: c.Where})
	}
	if !v.Oldest.IsZero() {
		c.Chains = new(v.Count())
		c.Oldest = v.Oldest.UTC()
	}
}

func (s Status) forCoverage(c Copy, o StatusOptions) coverage.Copy {
	i := slices.IndexFunc(o.Places, func(p Place) bool { return p.Source.String() == c.Where })
	known := coverage.Copy{Inventory: c.inventory, Local: backend.Dir(o.Places[i].Local), Since: c.usedSince()}
	known.HasHolds = slices.ContainsFunc(s.Held, func(h holds.Shown) bool { return h.Repository == c.Where })
	if i < len(o.Policies) {
		known.Policies = o.Policies[i]
	}
	return known
}

// Reach says how far back a repository reaches, with at for the text of a time. It returns "" for a standby, for a
// repository without a backup, and without StatusOptions.WithReach.
func (c Copy) Reach(at func(time.Time) string) string {
	switch {
	case !c.wasReachRead, c.Chains != nil && *c.Chains == 0:
		return ""
	case c.Chains == nil && c.Unknown:
		return "how far back it reaches is not known"
	case c.Chains == nil:
		return "how far back it reaches is not known here; the command list shows its chains"
	}
	return "reaches back to " + at(c.Oldest) + ", in " + fault.Count(int64(*c.Chains), "chain")
}
