package incremental

import (
	"context"
	"errors"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/internal/continuity"
	"zodbrepl/internal/fault"
)

// openFindings reads the record of findings, before the run examines anything.
func (b *backup) openFindings(ctx context.Context) {
	b.findings = finding.Open(ctx, b.live, b.Repository)
	b.recalled.MoveFindings(ctx, b.Repository, layout.OwnHint, b.findings)
}

// ownFindings leaves out the findings about earlier masters. It is called after settle, which finds the epoch.
func (b *backup) ownFindings(context.Context) error {
	b.findings.For(finding.Master{Epoch: b.head.Epoch, Data: b.Node.Path})
	return nil
}

// found records the result of an examination: its problem, or nil.
func (b *backup) found(ctx context.Context, kind finding.Kind, depth finding.Depth, subject string, problem error) {
	b.findings.Settle(ctx, b.Log, kind, depth, subject, problem)
}

// depth returns how much of Data.fs the run examines. A deep comparison counts as much as a full backup: the bytes
// whose hashes it compares had their structure checked when they were backed up, or by recheckHeaders.
func (b *backup) depth() finding.Depth {
	if (b.prev == nil || b.Deep) && b.likeness != continuity.Altered {
		return finding.Broad
	}
	return finding.Recent
}

// recordDamage records what a run that has ended with err has found in Data.fs.
func (b *backup) recordDamage(ctx context.Context, err error) {
	corrupt, isCorrupt := errors.AsType[*filestorage.CorruptError](err)
	switch {
	case isCorrupt && corrupt.File == b.Data:
		depth := finding.Broad
		if b.prev != nil && corrupt.Pos >= b.prev.End { // every backup reads these bytes, until one succeeds
			depth = finding.Recent
		}
		b.found(ctx, finding.DamagedData, depth, b.live, err)
	case b.damage != nil:
		b.found(ctx, finding.DamagedData, finding.Recent, b.live, b.damage)
	case err == nil && b.header != nil: // it may have been in the last transaction before
		b.found(ctx, finding.DamagedData, finding.Recent, b.live, nil)
	case err == nil:
		b.found(ctx, finding.DamagedData, b.depth(), b.live, nil)
	}
	if err == nil && b.header == nil && b.prev == nil {
		b.found(ctx, finding.DamagedChain, finding.Broad, b.Repository.String(), nil)
	}
	isGuarded := b.prev == nil && (b.likeness == continuity.Presumed || b.Replaced)
	if err == nil && b.last != nil && (b.likeness == continuity.Intact || isGuarded) {
		b.found(ctx, finding.AlteredData, finding.Broad, b.live, nil)
	}
}

// lostFile returns the reason why the chain is broken, and notes that it is a missing file.
func (b *backup) lostFile(reason string) string {
	b.missing = reason
	return reason
}

// recordLostFile makes a finding of a file that is still missing after the repairs. The full backup that follows
// protects Data.fs again, but the recovery points of that chain stay lost.
func (b *backup) recordLostFile(ctx context.Context) {
	if b.broken != "" && b.broken == b.missing && !b.isChainElsewhere(ctx) {
		b.found(ctx, finding.DamagedRepository, finding.Broad, b.Repository.String(),
			fault.New(fault.Gap, "%s", b.broken).Remedy("for the damaged files and their repair: %s",
				fault.Run("verify", "-r", b.Repository, "--quick")))
	}
}

// isChainElsewhere reports whether the log shows that the newest chain is not stored here: the repository was lost,
// and continues the history of a target.
func (b *backup) isChainElsewhere(ctx context.Context) bool {
	log, err := b.log.Listing(ctx)
	return err == nil && b.last != nil && log.Removed(b.last.Entry.Name) && log.Removed(b.last.Entry.Data.Chain)
}
