package audit

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/health/auditstate"
	"zodbrepl/internal/health/extent"
	"zodbrepl/internal/health/heal"
	"zodbrepl/internal/repo/layers"
	"zodbrepl/internal/sys/crashpoint"
)

// oneIncident is the time within which healings are taken to have one cause.
const oneIncident = 12 * time.Hour

const findCause = "find the cause: the disk, a clean-up job, or a lifecycle rule of the bucket"

// reportHealing logs and records the files that this run has put back.
func (r *run) reportHealing(ctx context.Context) {
	if r.Healed == 0 {
		return
	}
	r.Log.Warn("lost or damaged files were restored", "repository", r.Place, "files", r.Healed, "file", r.firstFile,
		"next", findCause)
	if r.of.WasEmptied(ctx) { // that has its own warning, and a new disk has had no damage
		return
	}
	h := auditstate.Healing{At: r.now, Files: r.Healed, First: r.firstFile}
	if _, err := r.of.AddHealing(context.WithoutCancel(ctx), h, r.incidentBegan(ctx)); err != nil {
		r.Log.Warn("cannot record that, so check does not notice repeated damage", "err", err)
	}
}

// damage returns what is left, with the step that helps most.
func (r *run) damage() error {
	if err := r.putOffDamage(); err != nil {
		return err
	}
	first, count := "", 0
	for name, err := range r.verdicts {
		if err != nil && !r.isPutOff(name) {
			first, count = min(cmp.Or(first, name), name), count+1
		}
	}
	cause, where := cmp.Or(r.verdicts[first], r.problem), r.Place.String()
	if cause == nil && len(r.journals) > 0 {
		cause = r.journals[0]
	}
	if cause == nil && len(r.disputed) > 0 {
		id := slices.MinFunc(slices.Collect(maps.Keys(r.disputed)), blob.ID.Compare)
		return fault.New(fault.Corrupt, "%s was backed up twice, with different contents",
			fault.Path(where, blob.Store.Path(id.OID, id.TID))).
			Remedy("open that file in each copy, upload the good one to the site as a new blob, and pack")
	} else if cause == nil {
		return r.vanished
	}
	text, next := fault.Line(cause), cmp.Or(fault.InRepository(cause, where), fault.FromCopy(where))
	if count > 1 {
		text += fmt.Sprintf(" (and %s)", fault.Count(count-1, "more file"))
	}
	switch {
	case r.obstacle != nil:
		text, next = text+"; it was not restored: "+fault.Line(r.obstacle), fault.NextStep(r.obstacle)
	case r.heir != "" && !errors.Is(cause, layers.ErrFrozen):
		key := r.recoveryKey()
		text += fmt.Sprintf("; no other copy can repair that, but the chains from %s on are not affected", r.heir)
		next = fault.Stepf("if you can put the file back into any copy, do so, and run: %s\n"+
			"otherwise remove the backups that depend on a missing file: %s",
			fault.Run("repair", "-r", where).With(key...), heal.GiveUp(where, key...))
	case count == 0 && r.isAlone():
		next = fault.Stepf("for the damaged files and their repair: %s", fault.Run("verify", "-r", where, "--quick"))
	case count > 0 && !errors.Is(cause, layers.ErrFrozen):
		text, next = text+"; no other copy has it", heal.WithoutCopy(where, first)
	}
	kind := fault.Corrupt
	if errors.Is(cause, fault.Gap) {
		kind = fault.Gap
	}
	return backend.Damaged(where, fault.New(kind, "%s", text).Remedy("%s", next))
}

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
func (r *run) foundByOthers(ctx context.Context) string {
	statuses, _, _ := repository.ReadStandbyStatuses(ctx, r.Place) // without them the round waits for its time
	suspicion := FoundByStandbys(statuses)
	for _, f := range finding.Open(ctx, "", r.Place).All() {
		isOwn := f.Depth == finding.Recent && f.Files() != nil || f.Problem == r.record.Reported
		if f.Kind == finding.DamagedRepository && !isOwn {
			suspicion = fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, suspicion, f.Found.Unix(), f.Problem)))
		}
	}
	return suspicion
}

// recordFindings adds the damage to the findings of the copy, or clears what a whole round without any disproves.
func (r *run) recordFindings(ctx context.Context) error {
	r.Damage = r.damage()
	crashpoint.At(ctx, "entries noted")
	err := cmp.Or(r.unnoted, r.settleFindings(ctx), r.restateFindings(ctx))
	if err != nil && r.isFollowed {
		r.goOnWithoutFindings(err)
		return nil
	}
	return err
}

// noteChanges tells other commands what only this host's records show. The note stays while the log has any problem.
func (r *run) noteChanges(ctx context.Context, s *survey) error {
	changes := slices.Concat(s.changes, s.unlike)
	for _, was := range s.vanished {
		changes = append(changes, was.Vanished())
	}
	if r.isFollowed || len(changes) == 0 && len(s.problems) > 0 {
		return nil
	}
	if err := changes.Replace(ctx, r.Place, s.noted); err != nil && len(changes) > 0 {
		return fault.New(nil, "%s is lost or changed, and that cannot be recorded",
			fault.Path(r.Place, changes[0].Path())).Because(err)
	}
	return nil
}

// settleFindings records the damage of this turn, and removes from all findings what the turn has disproved.
func (r *run) settleFindings(ctx context.Context) error {
	if r.findings == nil { // the copy could not be opened
		return nil
	}
	rec, damaged := &r.record, r.damagedFiles()
	rec.Round.HasFault = rec.Round.HasFault || r.Damage != nil
	found := r.newFinding(damaged)
	_, isKnown := r.findings.Get(finding.DamagedRepository)
	err := r.findings.Revise(ctx, found, func(f finding.Finding) extent.Extent { return r.left(f, damaged) })

	if r.Damage == nil {
		if err != nil || !r.IsComplete || rec.Round.HasFault {
			return err
		}
		rec.Reported = ""
		rec.NeedsKey = false
		return r.findings.Clear(ctx, finding.UnfinishedVerify, r.findingDepth())
	}

	problem := fault.Line(r.Damage)
	if !isKnown && r.depth == auditstate.Present && rec.Reported != problem {
		r.Log.Warn("a copy is damaged", "repository", r.Place, "err", r.Damage, "next", fault.NextStep(r.Damage))
	}
	rec.Reported = problem
	rec.Round.HasUnnamed = rec.Round.HasUnnamed || slices.ContainsFunc(r.findings.All(), isFull)
	if err != nil {
		return fault.New(nil, "%s; and that cannot be recorded", problem).Because(err)
	}
	return nil
}

func isFull(f finding.Finding) bool { return f.Extent().IsFull() }

func (r *run) findingDepth() finding.Depth {
	if r.depth == auditstate.Intact {
		return finding.Thorough
	}
	return finding.Recent
}

// newFinding returns the finding for the damage of this turn. It returns nil if there is none, or if the turn has only
// confirmed the wrong bytes that a deeper finding reports.
func (r *run) newFinding(damaged map[string]error) *finding.Finding {
	if r.Damage == nil {
		return nil
	}
	found := finding.New(finding.DamagedRepository, r.findingDepth(), r.Place.String(), r.Damage).
		WithExtent(r.extentOf(damaged))
	isConfirmed := func(f finding.Finding) bool {
		return f.Depth > found.Depth && f.Extent().Needs > extent.Size && f.Extent().NamesAll(found.Extent())
	}
	if r.obstacle == nil && slices.ContainsFunc(r.findings.All(), isConfirmed) {
		return nil
	}
	return &found
}
