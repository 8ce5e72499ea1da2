package monitor

import (
	"time"

	"zodbrepl/internal/fault"
)

// checkLocks warns unless the shipments of this host have kept the object locks of a target extended. A lock is longer
// than lock= says, so there is time left to act.
func (v *Verdict) checkLocks(c Copy, now time.Time) {
	next := fault.Stepf("run %s, and correct any error that it reports", fault.Run("ship"))
	switch l := c.locks; {
	case l.Days == 0:
	case l.Failure != "":
		v.advise(Warning, next, "%s: not all object locks were extended: %s", c.Where, l.Failure)
	case l.Done.Since.IsZero():
		v.advise(Warning, next, "%s: not all object locks are set yet", c.Where)
	case now.After(l.Done.Since.AddDate(0, 0, l.Days)):
		v.advise(Warning, next, "%s: the object locks were last extended at %s, more than %s ago", c.Where,
			fault.Time(l.Done.Since.Truncate(time.Second)), fault.Count(l.Days, "day"))
	}
}
