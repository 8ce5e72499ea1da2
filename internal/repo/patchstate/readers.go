// Package patchstate has what a master knows about patches beside its log: whether every known standby could read one,
// and what became of the last pack. Its records are hints: without them, a pack is sent whole.
package patchstate

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/repo/hintfacts"
	"zodbrepl/internal/sys/nodename"
)

// recent is how long the hint about a target counts after its last shipment.
const recent = 8 * 24 * time.Hour

// Remembered returns the targets to which this host has recently shipped a repository, and whether each has opted in.
func Remembered(ctx context.Context, repo backend.Dir) map[string]bool {
	targets := map[string]bool{}
	for _, name := range hints.Targets(ctx, repo) {
		if h := hints.OfTarget(ctx, repo, name); time.Since(h.Seen) < recent {
			targets[name] = hintfacts.WantsPatches(h)
		}
	}
	return targets
}

// IsWanted reports whether one of those has opted in.
func IsWanted(ctx context.Context, repo backend.Dir) bool {
	return slices.Contains(slices.Collect(maps.Values(Remembered(ctx, repo))), true)
}

// Obstacle returns why a standby of a repository may be unable to read a patch, or "". The entry of a patch reaches
// every copy, so that includes the standbys that would get the whole file.
func Obstacle(src backend.Source, statuses []repository.StandbyStatus, problems []repository.Problem,
	isMaster func(repository.StandbyStatus) bool) string {
	if len(problems) > 0 {
		return fmt.Sprintf("the standby status %s cannot be read", fault.Path(src, problems[0].File))
	}
	for _, a := range statuses {
		if a.IsStandby() && !a.ReadsPatches && !isMaster(a) {
			return fmt.Sprintf("the standby %s:%s runs an earlier release: upgrade it, or if it no longer exists, "+
				"retire it (node %s)", a.Host, a.Data, a.Node)
		}
	}
	return ""
}

// Ask is Obstacle for a copy of the repository repo, and for the copies that are shipped from there. If it cannot be
// read, what the last shipment has found counts.
func Ask(ctx context.Context, repo backend.Dir, src backend.Source,
	isMaster func(repository.StandbyStatus) bool) string {
	statuses, problems, err := repository.ReadStandbyStatuses(ctx, src)
	if err == nil {
		return cmp.Or(Obstacle(src, statuses, problems, isMaster), relayed(ctx, repo, src))
	}
	return Recall(ctx, repo, src.String(), err)
}

// Recall is Ask for a target that has failed with err.
func Recall(ctx context.Context, repo backend.Dir, target string, err error) string {
	return recalled(hints.OfTarget(ctx, repo, target),
		fmt.Sprintf("the standbys of %s are not known: %s", target, fault.Line(err)))
}

// recalled returns the obstacle in the hint about a target, or unknown if no shipment has checked its standbys.
func recalled(h hints.Hint, unknown string) string {
	if obstacle, isKnown := hintfacts.PatchObstacle(h); isKnown {
		return obstacle
	}
	return unknown
}

// relayed returns an obstacle that the relay of a cascade has noted. Hints that cannot be read make no standby known.
func relayed(ctx context.Context, repo backend.Dir, src backend.Source) (obstacle string) {
	if !backend.AbilitiesOf(src).Has(backend.CanAppend) { // only a plain directory can be shipped
		return ""
	}
	host, _ := nodename.Get()
	files, _ := src.List(ctx, hintsDir)
	for _, f := range files {
		if !strings.HasPrefix(f.Name(), hints.TargetPrefix) || strings.Contains(f.Name(), ".") {
			continue
		}
		var h hints.Hint
		b, err := backend.ReadSmall(ctx, src, hintsDir+"/"+f.Name(), maxHint)
		if err != nil || json.Unmarshal(b, &h) != nil || time.Since(h.Seen) > recent ||
			h.Host == host && src.String() == repo.String() {
			continue
		}
		obstacle = cmp.Or(obstacle, recalled(h, fmt.Sprintf("%s ships %s with an earlier release: upgrade it", h.Host,
			src)))
	}
	return obstacle
}
