package monitor

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/damagereport"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

func (a *assessment) assessDrill() {
	d, kind := a.Drill, triage.DrillFailed
	if !a.hasDrillFault() {
		return
	}
	where := cmp.Or(a.drillIn, d.Repository)
	if d.Next != "" {
		kind.Next = fault.Stepf("%s\nafter the repair, clear this result: %s", fault.Text(d.Next),
			a.withKey(kind.Clears[0], where))
	}
	a.Add(kind, where, "%s: the last drill has failed: %s", d.Repository, d.Problem)
}

// assessRecords adds the recorded findings.
func (a *assessment) assessRecords() {
	for _, u := range a.unread {
		a.Add(triage.Unreadable.With(fault.Advice(u.err)), u.where, "%s", u.err)
	}
	for i, f := range a.Findings {
		switch {
		case f.Kind.IsUnfinished():
			a.assessUnfinished(f)
			continue
		case errors.Is(f.Err(), fault.PutOff):
			kind := triage.NoSpace.Early().With(fault.NextStep(f.Err()))
			a.Add(kind, f.Repository, "%s", f.Problem).Cause = "put off"
			continue
		case damagereport.IsForwarded(f.Finding):
			a.assessInherited(f)
			continue
		case f.Kind == finding.DamagedData && i > 0 && a.Findings[i-1].Kind == f.Kind:
			continue // a deeper examination has found the first damage
		case f.Kind == finding.LostTransactions && a.Condition.Name == node.ConditionDiverged,
			f.Kind == finding.ReplacedUnderServer && a.server.Astray:
			continue // the condition has the present state of it
		}
		text, about := f.Problem, ""
		if f.Kind == finding.DamagedRepository {
			text = fmt.Sprintf("%s is damaged: %s", f.Repository, f.Problem)
		}
		if f.Depth > finding.Recent && !f.Found.IsZero() {
			text += fmt.Sprintf(" (found at %s)", fault.Time(f.Found))
		}
		if f.Kind == finding.DamagedRepository || f.Kind == finding.BlobsLeftOut {
			about = f.Repository
		}
		a.Add(triage.Recorded(string(f.Kind)).With(a.stepFor(f)), about, "%s", text).Cause = f.Problem
	}
}

// assessInherited adds the damage of a former master, unless an examination has found the same kind in this Data.fs.
// Until then it is only suspected.
func (a *assessment) assessInherited(f RecordedFinding) {
	if a.recorded(f.Kind).Depth > f.Depth {
		return
	}

	kind := triage.Recorded(string(f.Kind))
	step := fault.Stepf("examine its objects; until then, the older backups are kept: %s", kind.Clears[f.Depth])
	if f.Repository != "" { // check-fs clears only the findings beside Data.fs
		step = fault.Stepf("%s\nif that finds no damage: %s", step, fault.Run("retire", string(f.Kind), "--discard"))
	}
	step = triage.Fill(step, map[string]string{triage.Data: cmp.Or(a.Data, f.Subject)})
	a.Add(kind.Early().With(step), "", "%s", f.Problem).Cause = f.Problem
}

// assessUnfinished adds an examination that has ended without a result. Its cause may have passed, so the step is to
// repeat it.
func (a *assessment) assessUnfinished(f RecordedFinding) {
	values := map[string]string{triage.Data: cmp.Or(a.Data, f.Subject),
		triage.Blobs: cmp.Or(a.blobs, a.disks.dir, "DIR")}
	repo, name := cmp.Or(f.Repository, f.Subject), ""
	switch {
	case f.Kind == finding.UnfinishedBlobAudit:
		if repo, name, values[triage.Blobs] = "", "the audit", f.Subject; len(a.Copies) > 0 {
			values[triage.Copy] = a.Copies[0].Where
		}
	case f.Kind.IsOfData():
		repo = ""
	case a.Data != "" && len(a.Copies) > 0 && a.Copies[0].Where == repo:
		values[triage.Copy] = "REPOSITORY" // so that the command gets the name of the database
	case f.Repository == "":
		return // this node has left that repository
	}
	kind := triage.Recorded(string(f.Kind))
	again := kind.Clears[min(max(f.Depth, finding.Recent), finding.Thorough)]
	if f.Depth > finding.Recent { // else it was made with writer.key
		again = a.withKey(again, repo)
	}
	kind.Next = triage.Fill(fault.Stepf("run it again, and correct any error that it reports: %s", again), values)
	a.Add(kind, repo, "%s of %s failed without a result: %s (found at %s)", cmp.Or(name, again.Name),
		cmp.Or(repo, f.Subject), f.Problem, fault.Time(f.Found))
}

// stepFor returns the repair of a finding, and the examination that clears it.
func (s Status) stepFor(f RecordedFinding) fault.Step {
	repair, repo, blobs := fault.InRepository(f.Err(), f.Repository), f.Repository, cmp.Or(s.blobs, s.disks.dir)
	depth := min(max(f.Depth, finding.Recent), finding.Thorough)
	if s.isStandby() && f.Kind.IsOfData() { // no backup examines its Data.fs
		depth = max(depth, finding.Broad)
	}
	clears := triage.Recorded(string(f.Kind)).Clears[depth]
	switch {
	case clears.Name == "":
		return repair
	case f.Kind == finding.DamagedBlobs:
		if blobs = f.Subject; repo == "" && len(s.Copies) > 0 { // of a standby
			repo = s.Copies[0].Where
		}
	case f.Kind == finding.DamagedData && repo != "": // a backup could not write beside Data.fs
		clears = fault.Run("backup", "--deep")
	}
	if f.Kind == finding.DamagedRepository {
		repair = cmp.Or(repair, fault.FromCopy(repo))
	}
	step := triage.Fill(fault.Stepf("%s\nafter the repair, clear this finding: %s",
		cmp.Or(repair, fault.Stepf("repair %s", f.Subject)), s.withKey(clears, repo)),
		map[string]string{triage.Copy: cmp.Or(repo, "REPOSITORY"), triage.Data: cmp.Or(s.Data, f.Subject),
			triage.Blobs: cmp.Or(blobs, "DIR")})
	switch {
	case f.Kind == finding.DamagedData && !s.isStandby():
		return fault.Stepf("do not restart the ZEO server: it may cut Data.fs off at the damage\n%s", step)
	case f.Kind == finding.DamagedRepository:
		accept := fault.Run("retire", f.Kind, "--discard", "-r", repo)
		return fault.Stepf("%s\nif no copy has the file, verify finds the damage until prune has removed that chain; "+
			"to accept it until then, after each verify or audit: %s", step, accept)
	}
	return step
}

// withKey gives recovery.key to a command that reads a repository which this host has opened with writer.key.
func (s Status) withKey(c fault.Command, repo string) fault.Command {
	if slices.Contains(c.Args(), triage.Copy) && slices.ContainsFunc(s.Copies, func(o Copy) bool {
		return o.Where == repo && backend.AbilitiesOf(o.place).Has(backend.IsSealed)
	}) {
		return c.With("--key", "RECOVERY.KEY")
	}
	return c
}
