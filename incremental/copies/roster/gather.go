package roster

import (
	"context"
	"encoding/json"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// Promotions returns Facts.Promotions for the log that ends with head, or nil if it cannot be read. It reads nothing
// unless one of the statuses is that of a standby in an earlier epoch.
func Promotions(ctx context.Context, log *history.Log, head history.Ref,
	statuses []repository.StandbyStatus) history.Zeros {
	isEarlier := func(s repository.StandbyStatus) bool { return s.IsStandby() && s.Epoch < head.Epoch }
	if head.Epoch <= 1 || !slices.ContainsFunc(statuses, isEarlier) {
		return nil
	}
	zeros, _ := log.Zeros(ctx, head)
	return zeros
}

// Recall returns the reports that this host knows without asking a target: those in its repository, and those that
// its shipments have seen. repo may be "".
func Recall(ctx context.Context, repo backend.Dir) []Report {
	if repo == "" {
		return nil
	}

	statuses, _, _ := repository.ReadStandbyStatuses(ctx, repo)
	all := ReportsOf(statuses...)
	for _, target := range hints.Targets(ctx, repo) {
		all = append(all, SeenIn(ctx, repo, target)...)
	}
	return all
}

// SeenIn returns the reports that the shipments from repo have last seen in a target.
func SeenIn(ctx context.Context, repo backend.Dir, target string) (seen []Report) {
	if json.Unmarshal([]byte(hints.OfTarget(ctx, repo, target).SeenStandbys), &seen) != nil {
		return nil
	}
	return seen
}

// maxRemembered bounds the size of a hint.
const maxRemembered = 32

// Remember records the newest statuses of a target in the hint about it, for Recall.
func Remember(hint *hints.Target, statuses []repository.StandbyStatus) {
	reports := ReportsOf(statuses...)
	slices.SortStableFunc(reports, func(a, b Report) int { return b.Updated.Compare(a.Updated) })

	var encoded []byte
	if len(reports) > 0 {
		encoded, _ = json.Marshal(reports[:min(len(reports), maxRemembered)]) // after an error, none is remembered
	}
	hint.SeenStandbys = string(encoded)
}
