package retention

import (
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/internal/fault"
)

// refuseMarkedNewest refuses a mark in pruned/ that no prune of this repository has made: one on the newest chain.
// Only --orphans marks deltas there, and that is not possible in an encrypted target.
func (r *removal) refuseMarkedNewest() error {
	var newest history.Name // full backup without a mark
	for _, inc := range r.past.Increments {
		if inc.Kind == history.Full {
			newest = inc.Entry.Name
		}
	}
	for _, inc := range r.listed {
		name := inc.Entry.Name
		if name.Compare(newest) > 0 && r.past.Timeline.Has(name) && r.past.Listing.Removed(name) &&
			(inc.Kind == history.Full || backend.AbilitiesOf(r.place).Has(backend.IsEncrypted)) {
			return fault.New(fault.Corrupt, "a file in %s marks entry %s as pruned, but no later full backup exists",
				backend.PathOf(r.place, layout.PrunedDir), name).Remedy("find out who wrote the file, then remove it")
		}
	}
	return nil
}
