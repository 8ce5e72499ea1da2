package monitor

import (
	"slices"
	"time"

	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// assessEvidence judges this host's records about a copy.
func (a *assessment) assessEvidence(c Copy) {
	e := c.examined
	if e == nil {
		return
	}
	a.assessHealings(c.Where, e)
	if c.Unknown || c.Problem != "" { // that is graver, and the probable cause
		return
	}
	a.assessGap(c.Where, e.present.Gap)
	audit, verify := triage.Unexamined(a.auditCommand()), triage.Unexamined(fault.Run("verify"))
	if failure := a.auditFailure(e); failure != "" {
		a.Add(audit, c.Where, "%s: the last audit has failed: %s", c.Where, failure)
	} else if a.isOverdue(a.limits.Audited, c.Complete, e.auditedAt(), e.present.Forgotten, c.usedSince()) {
		a.Add(audit, c.Where, "%s has not been found complete %s", c.Where, sinceOrYet(c.Complete))
	}
	if failure := e.verifyFailure(); failure != "" {
		a.Add(verify, c.Where, "%s: the last verification has failed: %s", c.Where, failure)
	} else if a.isOverdue(a.limits.CopyVerified, c.Verified, c.PartlyVerified, a.lastVerifyTurn(c), c.newSince()) {
		a.Add(verify, c.Where, "%s has not been verified %s", c.Where, sinceOrYet(c.Verified))
	}
}

// gapPatience is how long retained chains may be on their way to a copy without a warning.
const gapPatience = 36 * time.Hour

// assessGap reports the retained chains that a copy is missing. A former master has no audit that would end that.
func (a *assessment) assessGap(where string, gap auditstate.Gap) {
	if !gap.Exists() || a.isStandby() {
		return
	}
	kind, chains := triage.Gap(where, gap.NeedsKey, gap.NeedsSpace), fault.Count(gap.Count, "retained chain")
	if gap.Problem != "" {
		a.Add(kind, where, "%s is missing %s that another copy has: %s", where, chains, gap.Problem)
	} else if a.now.Sub(gap.Since) > gapPatience {
		a.Add(kind, where, "%s is missing %s that another copy has, since %s", where, chains, fault.Time(gap.Since))
	}
}

// assessHealings reports the gravest of the healings of a copy.
func (a *assessment) assessHealings(where string, e *examinations) {
	find := func(is func(auditstate.Healing) bool) (auditstate.Healing, bool) {
		if i := slices.IndexFunc(e.healings, is); i >= 0 {
			return e.healings[i], true
		}
		return auditstate.Healing{}, false
	}
	emptied, wasEmptied := find(func(h auditstate.Healing) bool { return h.WasEmpty })
	loss, hasLost := find(func(h auditstate.Healing) bool { return h.Lost != "" })
	since := fault.Time(emptied.At.Truncate(time.Second))

	switch n := len(e.healings); {
	case emptied.MissingMount != "" && !e.isOwn: // that is the problem of the copy
	case emptied.MissingMount != "":
		a.Add(triage.Unmounted(emptied.MissingMount, where), where, "%s is not mounted: since %s, its "+
			"backups go to the disk below %s", where, since, emptied.MissingMount)
	case emptied.IsSetAside && !hasLost:
	case wasEmptied && e.isOwn && !emptied.IsSetAside:
		a.Add(triage.EmptiedRepository, where, "%s had lost its backups or their log at %s: "+
			"earlier recovery points may be gone", where, since)
	case wasEmptied && !e.isOwn:
		a.Add(triage.Emptied(emptied.MayBeUnmounted), where, "%s was empty at %s, and was filled "+
			"again: it is a new disk, is not mounted, or has lost its backups", where, since)
	case hasLost:
		a.Add(triage.RepeatedDamage, where, "%s has lost backups of the chain %s that no prune "+
			"has removed, and %s", where, loss.Lost, loss.WhoHasLoss())
	case n > 1:
		a.Add(triage.RepeatedDamage, where,
			"%s has repeated damage: it was healed %d times since %s, last in %s", where, n,
			fault.Time(e.healings[0].At.Truncate(time.Second)), e.healings[n-1].First)
	}
}

// isOverdue reports whether this host has been the master for longer than a limit, and none of the times is within it.
func (a *assessment) isOverdue(limit time.Duration, times ...time.Time) bool {
	isRecent := func(t time.Time) bool { return a.now.Sub(t) <= limit && !repository.IsAhead(t, a.now) }
	return limit != 0 && a.Data != "" && !isRecent(a.masterSince) && !slices.ContainsFunc(times, isRecent)
}

// usedSince returns when this host began to use a copy at its address, or zero if that is unknown.
func (c Copy) usedSince() time.Time {
	if c.examined == nil {
		return time.Time{}
	}
	return c.examined.present.UsedSince
}

// newSince is usedSince, except for a repository that has brought the record of its last verification along: a move
// must not hide that the next one is overdue.
func (c Copy) newSince() time.Time {
	if c.examined.isOwn && !c.Verified.IsZero() {
		return time.Time{}
	}
	return c.usedSince()
}

// setUpWithin is how long after the first backup a copy still counts as one with which the site began.
const setUpWithin = time.Hour

// awaitsFirstProof reports whether a drill or a complete verification is not due yet, because the master or the copy
// has joined the site within the limit. last is the time of the last one. A site that has just begun gets no delay:
// nothing has shown yet that it can be recovered.
func (a *assessment) awaitsFirstProof(c Copy, last time.Time, limit time.Duration) bool {
	isRecent := func(t time.Time) bool { return a.now.Sub(t) <= limit && !repository.IsAhead(t, a.now) }
	if a.Data == "" || limit == 0 || isRecent(last) {
		return false
	}
	isSuccessor := a.Epoch > 1
	hasJoined := isSuccessor || c.usedSince().Sub(a.masterSince) > setUpWithin
	return isSuccessor && isRecent(a.masterSince) || last.IsZero() && hasJoined && isRecent(c.usedSince())
}

// auditedAt returns the time of an audit that is running, or whose fault is a finding. No further one would help.
func (e *examinations) auditedAt() time.Time {
	if e.present.Reported != "" {
		return e.present.Tried
	}
	return e.present.Round.Began
}

// outagePatience is how long after it was due an audit may keep meeting outages without a warning.
const outagePatience = 48 * time.Hour

// auditFailure returns why the last turn of the audit has failed, or "". The copy has just been read, so an outage is
// over, and the audit continues by itself.
func (a *assessment) auditFailure(e *examinations) string {
	if e.present.WasAway && a.now.Sub(e.present.Due).Abs() < outagePatience {
		return ""
	}
	return e.present.Failure
}

// verifyFailure returns why the last turn of verify has failed, or "". An outage is over once an audit has found the
// copy complete.
func (e *examinations) verifyFailure() string {
	if e.intact.WasAway && e.present.Since.After(e.intact.Tried) {
		return ""
	}
	return e.intact.Failure
}

// lastVerifyTurn returns when verify last made progress. The round of a large copy takes longer than any useful limit.
func (s Status) lastVerifyTurn(c Copy) time.Time {
	if c.Where == s.Copies[0].Where {
		return s.Run(hints.Verifications).Began
	}
	if c.examined.intact.WasAway {
		return time.Time{}
	}
	return c.examined.intact.Tried
}

func sinceOrYet(t time.Time) string {
	if t.IsZero() {
		return "yet"
	}
	return "since " + fault.Time(t.Truncate(time.Second))
}

// auditCommand returns the command that audits all copies.
func (s Status) auditCommand() fault.Command {
	if slices.ContainsFunc(s.Copies[1:], func(c Copy) bool { return !c.Standby }) {
		return fault.Run("ship")
	}
	return fault.Run("backup", "-v") // a silent one waits an hour after a failure
}
