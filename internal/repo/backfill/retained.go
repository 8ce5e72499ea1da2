package backfill

import (
	"context"

	"zodbrepl/incremental/repository"
	"zodbrepl/internal/repo/catalog"
)

// Retained returns the chains of some copies that Run selects for a target with a policy.
func Retained(ctx context.Context, copies []*catalog.Catalog, retains Policy) (map[repository.Stamp]bool, error) {
	set := chainSet{}
	for _, c := range copies {
		set.addStored(c)
		names, err := repository.ReadNames(ctx, c.Source())
		if err != nil {
			return nil, err
		}
		if err := set.markNamed(ctx, c, names); err != nil {
			return nil, err
		}
	}

	stamps := map[repository.Stamp]bool{}
	for _, c := range retained(set.sorted(), retains) {
		stamps[c.full.Stamp] = true
	}
	return stamps, nil
}
