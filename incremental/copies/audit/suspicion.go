package audit

import (
	"context"
	"crypto/sha256"
	"fmt"

	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
)

// FoundByStandbys returns an Occasion.Suspicion for the standbys that wait for a lost file, or "". For a damaged
// file they record a finding.
func FoundByStandbys(statuses []repository.StandbyStatus) (suspicion string) {
	for _, s := range statuses {
		if s.IsStandby() && s.Condition == "gap" {
			suspicion = fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, suspicion, s.Node, s.Entry)))
		}
	}
	return suspicion
}

// foundByOthers returns an Occasion.Suspicion for the damage that other commands have recorded in the copy, or "".
// reported is the problem that the audit itself has recorded last.
func (sc *scope) foundByOthers(ctx context.Context, reported string) string {
	statuses, _, _ := repository.ReadStandbyStatuses(ctx, sc.Place) // without them the round waits for its time
	suspicion := FoundByStandbys(statuses)
	for _, f := range finding.Open(ctx, "", sc.Place).All() {
		isOwn := f.Depth == finding.Recent && f.Files() != nil || f.Problem == reported
		if f.Kind == finding.DamagedRepository && !isOwn {
			suspicion = fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, suspicion, f.Found.Unix(), f.Problem)))
		}
	}
	return suspicion
}
