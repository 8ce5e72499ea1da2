package retention

import (
	"context"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/internal/layout"
)

// sweep removes the temporary files of creations that died, as far as this account may. No reader uses one that stays.
// Those of the log and of the repository's own directory are left to the next backup or shipment.
func sweep(ctx context.Context, place backend.Place) {
	for _, dir := range []string{layout.NamesDir, layout.DrillsDir, layout.FindingsDir, layout.PrunedDir,
		layout.StandbyDir} {
		entries, _ := place.List(ctx, dir)
		for _, e := range entries {
			if backend.IsCreateTemp(e.Name()) {
				_ = place.Remove(ctx, dir+"/"+e.Name())
			}
		}
	}
}
