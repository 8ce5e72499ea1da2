package monitor

import (
	"slices"
	"time"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/triage"
)

// assessEvidence judges this host's records about a copy.
func (a *assessment) assessEvidence(c Copy) {
	e := c.examined
	if e == nil {
		return
	}
	if n := len(e.healings); n > 1 {
		last := e.healings[n-1]
		a.Add(triage.RepeatedDamage(e.healingsPath), c.Where,
			"%s has repeated damage: it was healed %d times since %s, last in %s", c.Where, n,
			fault.Time(e.healings[0].At.Truncate(time.Second)), last.First)
	}
	if c.Unknown || c.Problem != "" { // that is graver, and the probable cause
		return
	}
	audit, verify := triage.Unexamined(a.auditCommand()), triage.Unexamined(fault.Run("verify"))
	if failure := e.present.Failure; failure != "" {
		a.Add(audit, c.Where, "%s: the last audit has failed: %s", c.Where, failure)
	}
	if failure := e.intact.Failure; failure != "" {
		a.Add(verify, c.Where, "%s: the last verification has failed: %s", c.Where, failure)
	}
}

// auditCommand returns the command that audits all copies.
func (s Status) auditCommand() fault.Command {
	if slices.ContainsFunc(s.Copies[1:], func(c Copy) bool { return !c.Standby }) {
		return fault.Run("ship")
	}
	return fault.Run("backup")
}
