package retire

import (
	"context"
	"slices"

	"zodbrepl/incremental/copies/damagereport"
	"zodbrepl/incremental/copies/holds"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
)

// endHolds removes the holds of the retired copy from the records that status shows, and those for damage that the
// master has only passed on from it. No prune obeys these records: each computes its holds again.
func (s Site) endHolds(ctx context.Context, copies []*Copy, isOfRetired func(holds.Hold) bool) error {
	for _, c := range copies {
		record, err := holds.Read(ctx, c.Place, s.Now)
		if err != nil || len(record.Holds) == 0 { // the next prune replaces an unreadable record
			continue
		}

		damage, isKnown := s.damage(ctx, c)
		count := len(record.Holds)
		record.Holds = slices.DeleteFunc(record.Holds, func(h holds.Hold) bool {
			return isOfRetired(h) || isKnown && isBaseless(h, damage)
		})
		if len(record.Holds) == count {
			continue
		}
		if err := record.StoreShortened(ctx, c.Place); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// damage returns the damage for which a copy must hold chains. Only the master knows all of it.
func (s Site) damage(ctx context.Context, c *Copy) (found []finding.Finding, isKnown bool) {
	if s.home() == "" || s.Data == "" {
		return nil, false
	}
	if _, isMaster := hints.Backups.LastSuccess(s.home()); !isMaster {
		return nil, false
	}
	found, err := damagereport.Site{Repository: s.home(), Data: s.Data}.Find(ctx)
	found = append(found, damagereport.Ask(ctx, c.Place)...)
	return damagereport.NotAbout(c.Place, found), err == nil
}

// isBaseless reports whether a hold is for reported damage of a kind that is no longer among the findings.
func isBaseless(h holds.Hold, found []finding.Finding) bool {
	switch {
	case h.IsFor(damagereport.DamagedElsewhere):
		return !slices.ContainsFunc(found, damagereport.IsOfCopy)
	case h.IsFor(finding.DamagedObjects), h.IsFor(finding.DanglingReferences):
		return damagereport.Summary(found) == ""
	}
	return false
}
