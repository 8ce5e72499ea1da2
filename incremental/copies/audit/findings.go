package audit

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/finding/extent"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
)

// reporter updates the findings of a copy, and what its record says about them, from one assessment.
type reporter struct {
	*scope
	found      assessment
	damage     error              // that is reported; nil: none
	findings   *finding.Record    // as they were before the turn; nil: the copy could not be opened
	record     *auditstate.Record // which the caller stores
	isComplete bool               // the round has ended
}

// recordFindings adds the damage to the findings of the copy, or clears what a whole round without any disproves.
func (rp *reporter) recordFindings(ctx context.Context) error {
	crashpoint.At(ctx, "entries noted")
	return cmp.Or(rp.found.unnoted, rp.settleFindings(ctx), rp.restateFindings(ctx))
}

// settleFindings records the damage of this turn, and removes from all findings what the turn has disproved.
func (rp *reporter) settleFindings(ctx context.Context) error {
	if rp.findings == nil { // the copy could not be opened
		return nil
	}
	rec, damaged := rp.record, rp.found.damagedFiles()
	rec.Round.HasFault = rec.Round.HasFault || rp.damage != nil
	found := rp.newFinding(damaged)
	_, isKnown := rp.findings.Get(finding.DamagedRepository)
	err := rp.findings.Revise(ctx, found, func(f finding.Finding) extent.Extent { return rp.left(f, damaged) })

	if rp.damage == nil {
		if err != nil || !rp.isComplete || rec.Round.HasFault {
			return err
		}
		rec.Reported = ""
		rec.NeedsKey = false
		return rp.findings.Clear(ctx, finding.UnfinishedVerify, rp.findingDepth())
	}

	problem := fault.Line(rp.damage)
	if !isKnown && rp.depth == auditstate.Present && rec.Reported != problem {
		rp.Log.Warn("a copy is damaged", "repository", rp.Place, "err", rp.damage, "next", fault.NextStep(rp.damage))
	}
	rec.Reported = problem
	rec.Round.HasUnnamed = rec.Round.HasUnnamed || slices.ContainsFunc(rp.findings.All(), isFull)
	if err != nil {
		return fault.New(nil, "%s; and that cannot be recorded", problem).Because(err)
	}
	return nil
}

func isFull(f finding.Finding) bool { return f.Extent().IsFull() }

func (rp *reporter) findingDepth() finding.Depth {
	if rp.depth == auditstate.Intact {
		return finding.Thorough
	}
	return finding.Recent
}

// newFinding returns the finding for the damage of this turn. It returns nil if there is none, or if the turn has only
// confirmed the wrong bytes that a deeper finding reports.
func (rp *reporter) newFinding(damaged map[string]error) *finding.Finding {
	if rp.damage == nil {
		return nil
	}
	found := finding.New(finding.DamagedRepository, rp.findingDepth(), rp.Place.String(), rp.damage).
		WithExtent(rp.extentOf(damaged))
	isConfirmed := func(f finding.Finding) bool {
		return f.Depth > found.Depth && f.Extent().Needs > extent.Size && f.Extent().NamesAll(found.Extent())
	}
	if rp.found.obstacle == nil && slices.ContainsFunc(rp.findings.All(), isConfirmed) {
		return nil
	}
	return &found
}

// restateFindings gives the findings of other commands the level and the step of rp.damage, if all of their files only
// wait for space.
func (rp *reporter) restateFindings(ctx context.Context) error {
	if !errors.Is(rp.damage, fault.PutOff) {
		return nil
	}
	findings, damaged := finding.Open(ctx, "", rp.Place), rp.found.damagedFiles()
	isOther := func(name string) bool { return damaged[name] == nil }
	for _, f := range findings.All() {
		names := f.Extent().Names()
		if f.Kind != finding.DamagedRepository || names == nil || slices.ContainsFunc(names, isOther) {
			continue
		}
		restated := finding.New(f.Kind, f.Depth, f.Subject, rp.damage).WithExtent(f.Extent())
		if err := findings.Revise(ctx, &restated, finding.Finding.Extent); err != nil {
			return err
		}
	}
	return nil
}
