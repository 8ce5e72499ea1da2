package damagereport

import (
	"context"
	"path"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/fault"
)

// A target may be pruned on a host that cannot see the master's findings, so shipments forward them. A forwarded
// finding has one of these kinds and the depth finding.Recent, at which no examination records them.
var forwardedKinds = []finding.Kind{finding.DamagedObjects, finding.DanglingReferences}

// IsForwarded reports whether a finding only stands for one on another host, which reports it.
func IsForwarded(f finding.Finding) bool {
	return f.Depth == finding.Recent && slices.Contains(forwardedKinds, f.Kind)
}

// Summary returns the kind that stands for the results of Site.Find in a target; "": they do not concern it.
func Summary(found []finding.Finding) (kind finding.Kind) {
	for _, f := range found {
		switch f.Kind {
		case finding.DamagedRepository, damagedTarget, DamagedElsewhere, finding.AbandonedTransactions:
		case finding.DanglingReferences:
			kind = f.Kind
		default:
			return finding.DamagedObjects
		}
	}
	return kind
}

// Forward replaces the Summary that a master has stored in a target. A crash leaves the old one, the new one, or both.
// The text quotes no data, because the target may be encrypted.
func Forward(ctx context.Context, target backend.Place, of finding.Master, summary finding.Kind) error {
	record := finding.Open(ctx, "", target)
	record.For(of)
	if summary != "" {
		problem := fault.New(nil, "the master of epoch %d has recorded damage: see zodbrepl status there; after a "+
			"failover and the repair, remove findings/%s.%d.* from each repository", of.Epoch, summary, finding.Recent)
		if err := record.Add(ctx, finding.New(summary, finding.Recent, of.Data, problem)); err != nil {
			return err
		}
	}
	err := record.Err() // a finding that cannot be read may be that of another master
	for _, kind := range forwardedKinds {
		if kind != summary && err == nil {
			err = record.Clear(ctx, kind, finding.Recent)
		}
	}
	return err
}

// Elsewhere returns DamagedElsewhere if the results of Site.Find show a damaged copy besides a target, or else "".
func Elsewhere(found []finding.Finding, target backend.Source) finding.Kind {
	for _, f := range found {
		if f.Kind == DamagedElsewhere || IsOfCopy(f) && f.Subject != subjectOf(target) {
			return DamagedElsewhere
		}
	}
	return ""
}

// ForwardElsewhere replaces the result of Elsewhere that is stored in a target.
func ForwardElsewhere(ctx context.Context, target backend.Place, epoch int, kind finding.Kind) error {
	r := report{Kind: kind, Subject: "the master's repository or another target", Epoch: epoch}
	return r.store(ctx, target, path.Join(findingsDir, "source"+reportExt))
}
