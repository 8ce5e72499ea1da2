package damagereport

import (
	"context"
	"crypto/sha256"
	"fmt"
	"path"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/fault"
)

// A target may be pruned on a host that cannot see the master's findings, so shipments forward them. A forwarded
// finding has one of these kinds and the depth finding.Recent, at which no examination records them.
var forwardedKinds = []finding.Kind{finding.DamagedObjects, finding.DanglingReferences}

// IsForwarded reports whether a finding only stands for one on another host. That host reports it, unless it is a
// former master: see Inherit.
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

// LastFound returns when the newest damage of the database among some findings was found; zero if that is not known.
func LastFound(found []finding.Finding) (last time.Time) {
	for _, f := range found {
		if Summary([]finding.Finding{f}) != "" && f.Found.After(last) {
			last = f.Found
		}
	}
	return last
}

// Forward replaces the Summary of some findings that a master has stored in a target. A crash leaves the old one, the
// new one, or both. The text quotes no data, because the target may be encrypted. It changes with newer damage, which
// so gives the finding a newer time.
func Forward(ctx context.Context, target backend.Place, of finding.Master, found []finding.Finding) error {
	summary := Summary(found)
	record := finding.Open(ctx, "", target)
	record.For(ctx, of)
	if summary != "" {
		when := ""
		if last := LastFound(found); !last.IsZero() {
			when = " at " + last.UTC().Format(time.RFC3339)
		}
		problem := fault.New(nil, "the master of epoch %d has recorded damage%s: see zodbrepl status on "+
			"the master", of.Epoch, when)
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

// Elsewhere is the report to a target about the other copies.
type Elsewhere struct{ report }

// ElsewhereOf returns the damaged copies besides a target that the results of Site.Find show.
func ElsewhereOf(ctx context.Context, found []finding.Finding, target backend.Source, epoch int) Elsewhere {
	r := report{Subject: "the master's repository or another target", Epoch: epoch, Renewed: today(ctx)}
	r.addCopies(DamagedElsewhere, NotAbout(target, found))
	return Elsewhere{r}
}

// NotAbout returns some findings without the reports of damage in the files of one target.
func NotAbout(target backend.Source, found []finding.Finding) []finding.Finding {
	return slices.DeleteFunc(slices.Clone(found), func(f finding.Finding) bool {
		return f.Kind == damagedTarget && f.Subject == subjectOf(target)
	})
}

// IsDamaged reports whether any other copy is.
func (e Elsewhere) IsDamaged() bool { return e.Kind != "" }

// Forward replaces the report that is stored in a target. The zero value removes it.
func (e Elsewhere) Forward(ctx context.Context, target backend.Place) error {
	return e.store(ctx, target, path.Join(findingsDir, "source"+reportExt))
}

// Version identifies what Forward and e.Forward would store; "": there is no damage. It changes each day, so a report
// that a target has lost comes back.
func (e Elsewhere) Version(found []finding.Finding) string {
	if !e.IsDamaged() && Summary(found) == "" {
		return ""
	}
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(e.encode(), LastFound(found).Unix())))
}
