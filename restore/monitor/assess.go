package monitor

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore/node"
)

// assessment turns the facts of a Status into the list of its problems. It reads nothing, not even the clock.
type assessment struct {
	Status
	limits Limits
	now    time.Time

	*triage.List
	measures []Measure
}

// The labels of measures that are no lag of a copy.
const (
	drillLabel  = "drill"
	verifyLabel = "verify"
)

// Check judges a status.
func (s Status) Check(l Limits, now time.Time) Verdict {
	a := assessment{Status: s, limits: l, now: now, List: new(triage.List)}
	a.assessCondition()
	urgent := len(*a.List)
	if s.Condition.Name == conditionSplit { // an entry with a changed digit looks like that of another master
		urgent = 0
	}
	if s.isStandby() {
		a.assessStandby()
	} else {
		a.assessMaster()
	}
	a.assessDrill()
	a.assessDisks()
	a.assessSiteSpace()
	a.assessRecords()
	a.assessHolds()
	a.putRepairFirst((*a.List)[urgent:])
	v := verdictOf(*a.List, s.summary())
	v.Measures = a.measures
	return v
}

// putRepairFirst moves the damage of a repository before the problems that may follow from it, or whose steps read it:
// a split brain that it shows, those of its standbys, and for the node's own repository all.
func (a *assessment) putRepairFirst(problems triage.List) {
	for n, c := range slices.Backward(a.Copies) {
		damage := slices.IndexFunc(problems, func(p triage.Problem) bool {
			return p.About == c.Where && slices.ContainsFunc(a.Findings, func(f RecordedFinding) bool {
				return f.Kind == finding.DamagedRepository && f.Repository == p.About && f.Problem == p.Cause
			})
		})
		dependent := slices.IndexFunc(problems, func(p triage.Problem) bool {
			return n == 0 || a.isCondition(c) && p.Cause == a.Condition.Message ||
				slices.ContainsFunc(a.Copies, func(o Copy) bool { return o.Where == p.About && o.follows == c.Where })
		})
		for i := damage; dependent >= 0 && i > dependent; i-- {
			problems[i-1], problems[i] = problems[i], problems[i-1]
		}
	}
}

// summary describes a node without problems.
func (s Status) summary() string {
	last := fault.Time(s.LastTime.Truncate(time.Second))
	if s.isStandby() {
		text := fmt.Sprintf("standby in epoch %d, has everything up to transaction %s (%s)", s.Epoch, s.LastTID, last)
		if s.LastTID == 0 {
			text = "standby, has no transaction yet"
		}
		if b := s.Blobs; b != nil && b.Lacking > 0 {
			text += fmt.Sprintf(", except for %s that no backup had", fault.Count(b.Lacking, "blob"))
		}
		return text
	}
	role := "master"
	if s.Data == "" {
		role = "seen from here"
	}
	if last = "last transaction " + last; s.LastTime.IsZero() {
		last = "no transaction yet"
	}
	repositories := len(slices.DeleteFunc(slices.Clone(s.Copies), func(c Copy) bool { return c.Standby }))
	text := fmt.Sprintf("%s, %s, repositories %d, standbys %d", role, last, repositories, len(s.Copies)-repositories)
	if s.ServerUnexamined {
		text += "; Data.fs is a new file, and this user cannot see whether the server writes to it"
	}
	if len(s.Copies) > 0 && s.Copies[0].IsUnrecorded {
		text += "; " + unrecorded + " (see status)"
	}
	return text
}

// InOrder reports whether the condition lets a node do the work of its role. Any other one is a problem.
func (s Status) InOrder() bool {
	if s.isStandby() {
		return s.Follows()
	}
	return slices.Contains([]string{"", "none", string(node.Promoted)}, s.Condition.Name)
}

// hasFailed reports whether the condition is more than a warning, which any failure may replace.
func (s Status) hasFailed() bool { return !s.InOrder() && s.Condition.Name != conditionUndelivered }

func (a *assessment) assessCondition() {
	switch c := a.condition(); {
	case a.InOrder():
	case c.Name == node.ConditionNoSource && a.isStandby():
		a.Add(triage.Unreadable.With(c.step), "", "%s", c.Message).Cause = c.Message
	case c.Name == conditionUndelivered && a.isTakingOver() && len(a.Copies) > 0 && c.about == a.Copies[0].Where &&
		a.now.Sub(a.Promotion.Time) <= a.limits.Age/2: // the first backup records the promotion
	case c.Name == conditionUndelivered:
		a.Add(triage.Undelivered.With(c.step), c.about, "%s", c.Message)
	default:
		a.Add(triage.Failure.With(c.step), "", "%s: %s%s", c.Name, c.Message, a.onlyHere()).Cause = c.Message
	}
}

func (a *assessment) assessStandby() {
	for _, c := range a.Copies {
		if c.unlogged == 0 && a.Follows() { // else the condition reports it
			a.assessProblem(c)
		}
		a.assessSpace(c)
		a.assessLocks(c)
	}
	if a.LockedBy == 0 {
		a.Add(triage.WatchStopped, "", "this standby is not updated: watch is not running")
	}
	if a.Follows() || !a.BehindSince.IsZero() { // else the lag is not known, and 0 would end an alarm
		a.assessAge(triage.WatchFails, "", "behind", a.BehindSince, a.limits.Lag, a.Unapplied())
	}
}

func (a *assessment) assessMaster() {
	if len(a.Copies) == 0 && a.Condition.Name != node.ConditionFailed { // else no copy was read
		a.Add(triage.NoCopy, "", "no copy of %s is known", cmp.Or(a.Data, "the database"))
	}
	if c := a.away; c.Name != "" { // it is the cause of the repository's lag
		a.Add(triage.Failure.With(c.step), a.Copies[0].Where, "%s", c.Message).Cause = c.Message
	}
	for i, c := range a.Copies {
		isTakingOver := i == 0 && a.isTakingOver()
		switch {
		case a.away.Name != "" && c.Problem == a.away.Message: // it is reported
		case isTakingOver && (c.unlogged == noBackupYet || c.unlogged == noIncrement):
			a.assessAge(triage.BackupLag, c.Where, c.Where, a.Promotion.Time, a.limits.Age,
				c.Where+" has had no backup of the new master")
		default:
			a.assessProblem(c)
		}
		if isTakingOver && !c.Since.IsZero() && c.Since.Before(a.Promotion.Time) { // until then it had to get nothing
			c.Since, c.earliest = a.Promotion.Time, time.Time{}
		}
		if c.reports != "" {
			a.Add(triage.StandbyUnfit, c.Where, "%s is current, but reports a problem: %s", c.Where, c.reports)
		}
		a.assessLag(c)
		a.assessSpace(c)
		a.assessLocks(c)
		a.assessEvidence(c)
		if c.names >= dirlimit.Many { // long before the history is too long to be listed over a connection
			a.Add(triage.LongHistory, c.Where, "%s has %d files: a recovery needs much memory, and over SFTP or from "+
				"a bucket it fails at %d", c.Where, c.names, dirlimit.MaxRemote)
		}
	}
	a.assessProofs()
}

// isTakingOver reports whether this host was promoted, and its first backup needs no person: a live backup is running,
// or follows the handover. Its own repository then has the time that any lag has.
func (a *assessment) isTakingOver() bool {
	return a.Promotion != nil && !a.Promotion.Time.IsZero() && (a.Promotion.Handover || a.Live != nil && *a.Live)
}

// assessProofs judges the age of a master's drills, and of the verification of its repository.
func (a *assessment) assessProofs() {
	var own Copy
	if len(a.Copies) > 0 {
		own = a.Copies[0]
	}
	if !a.awaitsFirstProof(own, a.Drilled, a.limits.Drill) {
		a.assessProof(triage.DrillDue, "", drillLabel, a.Drilled, a.limits.Drill, "no drill has succeeded")
	}
	for _, c := range a.Copies {
		proven := c.keyDrilled
		if proven == nil || proven.IsZero() && a.awaitsFirstProof(c, *proven, a.limits.Drill) {
			continue
		}
		if a.limits.Drill != 0 && a.now.Sub(*proven) > a.limits.Drill {
			a.Add(triage.KeyDrillDue, c.Where, "%s: no drill with recovery.key has succeeded %s", c.Where,
				sinceOrYet(*proven))
		}
	}
	// This host remembers the verifications of a local directory.
	if own.isLocal() && !a.awaitsFirstProof(own, own.Verified, a.limits.Verified) {
		a.assessProof(triage.VerifyDue, own.Where, verifyLabel, own.Verified, a.limits.Verified,
			own.Where+" was not verified")
	}
}

// assessProblem adds the Problem of a copy.
func (a *assessment) assessProblem(c Copy) {
	kind := triage.Failure
	if c.Unknown {
		kind = triage.Unreadable
	}
	switch {
	case c.isRemembered: // the problem is that of its target
	case c.Unknown || c.Problem != "":
		a.Add(kind.With(c.Next), c.Where, "%s: %s", c.Where, c.Problem).Cause = cmp.Or(c.cause, c.Problem)
	default:
		assessOlderChains(a, c)
	}
}

// assessLag judges how long a copy of a master has been missing transactions.
func (a *assessment) assessLag(c Copy) {
	if !c.rolledBack.IsZero() {
		a.assessRollback(c)
		return
	}
	kind, limit := triage.BackupLag, a.limits.Age
	if a.away.Name != "" {
		kind = kind.With(a.away.step)
	}
	if a.Condition.Name == node.ConditionSuperseded { // no backup would be accepted
		kind = kind.With(fault.Text("rejoin saves these transactions; a former master makes no backups"))
	}
	if c.Standby {
		limit = a.limits.Lag
		if !slices.ContainsFunc(a.Copies, func(r Copy) bool { // else its repository lags
			return !r.Standby && r.Where == c.follows && r.LastTID != 0 && r.LastTID <= c.LastTID
		}) {
			kind = triage.StandbyLag.With(fault.Stepf("%s%s", triage.StandbyLag.Next, c.over))
		}
	}
	if c.isCounted() {
		a.assessAge(kind, c.Where, c.Where, c.lagsSince(a.now, limit), limit,
			fmt.Sprintf("%s has been missing %s", c.Where, fault.Count(c.Missing, "transaction")))
	}
}

// assessAge adds a measure, and a problem from half of its limit on. What lasts since a time of the future, as a clock
// was ahead, may last for long: it counts as if it lasted since as far in the past.
func (a *assessment) assessAge(kind triage.Kind, about, label string, since time.Time, limit time.Duration,
	what string) {
	age := time.Duration(0)
	if !since.IsZero() {
		age = max(a.now.Sub(since), 0).Round(time.Second)
	}
	if repository.IsAhead(since, a.now) {
		age = since.Sub(a.now).Round(time.Second)
	}
	a.measures = append(a.measures, Measure{label, age.Seconds(), limit.Seconds() / 2, limit.Seconds()})
	if age <= limit {
		kind = kind.Early()
	}
	if age > limit/2 {
		a.Add(kind, about, "%s for %s", what, units.Elapsed(age))
	}
}

// assessProof is assessAge for something that is to be proven from time to time, unless limit is 0.
func (a *assessment) assessProof(kind triage.Kind, about, label string, since time.Time, limit time.Duration,
	what string) {
	switch {
	case limit == 0:
	case since.IsZero():
		a.Add(kind, about, "%s yet", what)
	default:
		a.assessAge(kind, about, label, since, limit, what)
	}
}

// assessSpace judges the disk of a copy.
func (a *assessment) assessSpace(c Copy) {
	if c.Inodes != nil && *c.Inodes < fewInodes {
		a.Add(triage.NoInodes, c.Where, noInodes, c.Where, fewInodes)
	}
	switch {
	case c.Free == nil:
	case *c.Free < a.limits.Free:
		a.Add(triage.NoSpace, c.Where, "%s: %s are free", c.Where, units.Bytes(*c.Free))
	case *c.Free < c.Full:
		free, full := units.CompareBytes(*c.Free, c.Full)
		a.Add(triage.NoSpace.Early(), c.Where, "%s: %s are free, but a full backup needs %s", c.Where, free, full)
	case !c.FullAt.IsZero() && c.FullAt.Sub(a.now) < a.limits.Full:
		a.Add(triage.NoSpace.Early(), c.Where, "%s: %s are free, and the repository grows by %s a day", c.Where,
			units.Bytes(*c.Free), units.Bytes(*c.Daily))
	}
}

const noInodes = "%s: its disk has fewer than %d free inodes"

// assessLocks warns unless the shipments of this host have kept the object locks of a target extended, and the bucket
// confirms it. A lock is longer than lock= says, so there is time left to act.
func (a *assessment) assessLocks(c Copy) {
	if err := c.lock.err; err != nil {
		a.Add(triage.Unreadable.With(fault.Advice(err)), c.Where, "%s: cannot read the object locks: %s", c.Where, err)
	}
	unlocked := triage.Unlocked
	if c.examined != nil { // this host ships there
		unlocked.Next = fault.Stepf("%s\n%s", triage.LocksDue.Next, unlocked.Next)
	}
	switch l, sets := c.locks, c.locks.Days != 0; {
	case sets && l.Failure != "":
		a.Add(triage.LocksDue, c.Where, "%s: not all object locks were extended: %s", c.Where, l.Failure)
	case sets && l.Done.Since.IsZero():
		a.Add(triage.LocksDue, c.Where, "%s: not all object locks are set yet", c.Where)
	case sets && a.now.After(l.Done.Since.AddDate(0, 0, l.Days)):
		a.Add(triage.LocksDue, c.Where, "%s: the object locks were last extended at %s, more than %s ago", c.Where,
			fault.Time(l.Done.Since.Truncate(time.Second)), fault.Count(l.Days, "day"))
	case c.lock.isDue && c.lock.Until.IsZero():
		a.Add(unlocked, c.Where, "%s: %s has no object lock", c.Where, c.lock.File)
	case c.lock.isDue:
		a.Add(unlocked, c.Where, "%s: the object lock of %s ends at %s", c.Where, c.lock.File,
			fault.Time(c.lock.Until))
	}
}

// assessDisks judges the disks of the node itself.
func (a *assessment) assessDisks() {
	for _, dir := range a.disks.exhausted {
		a.Add(triage.NoInodes, "", noInodes, dir, fewInodes)
	}
	switch err := a.disks.blobs; {
	case err == nil:
	case errors.Is(err, fault.Unreachable), errors.Is(err, fs.ErrPermission):
		a.Add(triage.Unreadable.With(fault.Advice(err)), "", "cannot examine the blob directory: %s", err)
	default:
		a.Add(triage.Failure.With(fault.Advice(err)), "", "%s", err).Cause = fault.Line(err)
	}
}
