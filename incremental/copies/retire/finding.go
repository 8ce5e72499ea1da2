package retire

import (
	"context"
	"os"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/holds"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

// No examination can clear some findings, because a person must accept their loss.

// findings returns those of Data.fs and of the repository.
func (s Site) findings(ctx context.Context) *finding.Record {
	var repo backend.Source
	if s.Copies[0].Err == nil {
		repo = s.Copies[0].Place
	}
	return finding.Open(ctx, s.Data, repo)
}

// isSuspected reports whether check derives a finding from the mark of a promotion. Its user may be unable to record
// the finding.
func (s Site) isSuspected(kind finding.Kind) bool {
	if kind != finding.AbandonedTransactions || s.Data == "" {
		return false
	}
	_, err := os.Lstat(hints.UndrainedMark(s.Data))
	return err == nil
}

// Finding plans the end of the findings of a kind, in Data.fs and the repository. ok is false if there is none.
func (s Site) Finding(ctx context.Context, kind finding.Kind) (p Plan, ok bool) {
	record := s.findings(ctx)
	p = newPlan("the finding " + string(kind))
	p.Finding = kind
	p.NeedsDiscard = true
	p.Save = fault.Stepf("for its repair: %s", fault.Run("status"))
	for _, f := range record.All() {
		if f.Kind == kind {
			p.Problems = append(p.Problems, f.Problem)
		}
	}

	// A crash leaves the finding, from which the next prune derives its holds again.
	p.Apply = func(ctx context.Context) error {
		if err := s.endHolds(ctx, s.readable(), func(h holds.Hold) bool { return h.IsFor(kind) }); err != nil {
			return err
		}
		if len(p.Problems) == 0 && s.isSuspected(kind) { // beside a finding, the mark names the unexamined copies
			if err := durable.Remove(hints.UndrainedMark(s.Data)); err != nil {
				return err
			}
		}
		return record.Clear(ctx, kind, finding.Thorough)
	}
	return p, len(p.Problems) > 0 || s.isSuspected(kind)
}
