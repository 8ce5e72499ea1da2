package hints

import (
	"context"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/internal/layout"
)

// TargetPrefix begins the name of the hint about a target.
const TargetPrefix = "target-"

// Targets returns the names of the targets to which this host has shipped a repository.
func Targets(ctx context.Context, repo backend.Dir) (names []string) {
	entries, _ := repo.List(ctx, layout.HintsDir) // hints may be missing at any time
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), TargetPrefix) {
			continue
		}
		if name := Read(ctx, repo, e.Name()).Exclusive; name != "" {
			names = append(names, name)
		}
	}
	return names
}
