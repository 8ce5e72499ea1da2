// Package patchstate has what a master knows about patches beside its log: which targets have opted in, and what
// became of the last pack. Its records are hints, which no recovery needs.
package patchstate

import (
	"context"
	"maps"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
)

// recent is how long the hint about a target counts after its last shipment.
const recent = 8 * 24 * time.Hour

// Remembered returns the targets to which this host has recently shipped a repository, and whether each has opted in.
func Remembered(ctx context.Context, repo backend.Dir) map[string]bool {
	targets := map[string]bool{}
	for _, name := range hints.Targets(ctx, repo) {
		if h := hints.OfTarget(ctx, repo, name); time.Since(h.Seen) < recent {
			targets[name] = h.WantsPatches
		}
	}
	return targets
}

// IsWanted reports whether one of those has opted in.
func IsWanted(ctx context.Context, repo backend.Dir) bool {
	return slices.Contains(slices.Collect(maps.Values(Remembered(ctx, repo))), true)
}
