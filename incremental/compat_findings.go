package incremental

import (
	"context"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/internal/fault"
)

// Released views of single findings. Package finding has all of them, and reports a record that cannot be read.

func findingIn(ctx context.Context, repo backend.Dir, kind finding.Kind) (finding.Finding, bool) {
	record := hints.OpenFindings(ctx, "", repo)
	record.Include(hints.Findings(ctx, repo)...)
	return record.Get(kind)
}

// FoundDamage returns the finding.DamagedRepository of a repository; the zero Damage is none.
func FoundDamage(ctx context.Context, dir backend.Dir) hints.Damage {
	f, ok := findingIn(ctx, dir, finding.DamagedRepository)
	if !ok {
		return hints.Damage{}
	}
	return hints.Damage{Problem: f.Problem, Next: fault.Next(f.Err()), Quick: f.Depth < finding.Thorough}
}

// LastLost returns the transaction of the finding.LostTransactions of a repository, 0 if there is none.
func LastLost(ctx context.Context, repo backend.Dir) filestorage.TID {
	f, _ := findingIn(ctx, repo, finding.LostTransactions)
	return f.TID
}

// LeavesBlobsOut reports whether a repository has a finding.BlobsLeftOut.
func LeavesBlobsOut(ctx context.Context, repo backend.Dir) bool {
	_, ok := findingIn(ctx, repo, finding.BlobsLeftOut)
	return ok
}
