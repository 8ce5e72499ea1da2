package holds

import (
	"fmt"
	"strings"
	"time"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/units"
)

// Shown is a hold as status shows it.
type Shown struct {
	Cause
	Repository string     `json:"repository"`
	Count      int        `json:"chain_count"`
	Bytes      int64      `json:"stored_bytes"`
	Since      time.Time  `json:"held_since"`
	IsOverdue  bool       `json:"is_overdue"`
	Remedy     fault.Step `json:"remedy"`
}

// Show returns the holds of the copy at an address.
func (r Record) Show(where string) (all []Shown) {
	for _, h := range r.Holds {
		step := h.step(r.prune(where))
		all = append(all, Shown{Cause: h.Cause, Repository: where, Count: len(h.Chains), Bytes: h.Bytes(),
			Since: h.Since(), IsOverdue: r.IsOverdue(h), Remedy: step})
	}
	return all
}

// prune returns the command that repeats the prune.
func (r Record) prune(where string) fault.Command {
	command := fault.Run("prune", "-r", where)
	for _, word := range []string{"last", "hourly", "daily", "weekly", "monthly", "yearly", "within"} {
		if value := r.Keep["keep-"+word]; value != "" {
			command = command.With("--keep-"+word, units.SpellOutM(value, "mo")) // as earlier releases meant it
		}
	}
	return command
}

// Describe says what is held, for how long, and why.
func (s Shown) Describe(now time.Time) string {
	return fmt.Sprintf("%s (%s, and blobs) kept for %s: %s", fault.Count(s.Count, "expired chain"),
		units.Bytes(s.Bytes), units.Duration(max(now.Sub(s.Since), 0)), s.why())
}

func (c Cause) why() string {
	switch {
	case c.Kind == Damage && c.Reason != AnotherCopy:
		return fmt.Sprintf("a repair may need them (%s)", strings.TrimPrefix(c.Reason, unrepaired("")))
	case c.Kind == Copy:
		return c.Subject + " has lost files that are in them"
	case c.Kind == Lag && c.Node != "":
		return "the standby " + c.Subject + " has not applied them"
	case c.Kind == Lag:
		return c.Subject + " retains backups for longer, and is not known to have them"
	case c.Kind == Reader:
		return c.Subject + " is reading them"
	case c.Kind == Stale:
		return c.Subject + " has transactions that a promotion has left"
	}
	return c.Reason
}

// step returns the ways to end a hold.
func (c Cause) step(prune fault.Command) fault.Step {
	giveUp := prune.With("--ignore-damage")
	switch {
	case c.Kind == Lag && c.Node != "":
		return fault.Stepf("start zodbrepl watch on that standby; the next prune then removes them\n"+
			"if the standby no longer exists: %s\n"+
			"to let it continue with the newest full backup: %s", fault.Run("retire", c.Node),
			prune.With("--ignore-standbys"))
	case c.Kind == Lag:
		return fault.Stepf("make that copy reachable; the next shipment and prune then remove them\n"+
			"if it is no longer used: %s\n"+
			"to remove them although it does not have them: %s", fault.Run("retire", c.Subject), giveUp)
	case c.Kind == Reader:
		return fault.Text("wait for that command, or end it; the next prune then removes them")
	case c.Kind == Stale:
		return fault.Stepf("rescue those transactions, or give them up: %s", giveUp)
	}
	return fault.Stepf("repair the damage that zodbrepl status shows on the master; "+
		"the next prune then removes them\nto remove them although they may have the last good copy: %s", giveUp)
}
