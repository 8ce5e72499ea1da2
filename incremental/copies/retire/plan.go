package retire

import (
	"context"
	"time"

	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// Result describes the retirement of a copy.
type Result struct {
	Copy      string `json:"copy"`
	IsStandby bool   `json:"is_standby"`
	// Finding is set if a finding is retired instead of a copy.
	Finding   finding.Kind `json:"finding_kind,omitempty"`
	DryRun    bool         `json:"dry_run"`
	IsRetired bool         `json:"is_retired"`
	// NeedsDiscard: the copy has, or may have, retained recovery points that no remaining copy has.
	NeedsDiscard bool    `json:"needs_discard"`
	Sole         []Chain `json:"sole_chains"`
	// IsUnknown: Sole may be incomplete.
	IsUnknown bool     `json:"is_unknown"`
	Problems  []string `json:"problems"`
	Remedy    string   `json:"remedy,omitempty"`
}

// Chain is a chain with recovery points that no remaining copy has.
type Chain struct {
	Chain repository.Stamp `json:"chain"`
	// First and Last are the times of the first and last of those backups. Last is zero if the copy was not read.
	First time.Time `json:"first_time"`
	Last  time.Time `json:"last_time,omitzero"`
	// IsRetained: the chain was read, and a remaining target retains it.
	IsRetained bool `json:"is_retained"`
}

// Plan is a retirement that has not been made yet.
type Plan struct {
	Result
	Save       fault.Step // how to keep what needs --discard
	Afterwards fault.Step // what is left to the operator after Apply
	// Apply removes the records of the copy.
	Apply func(context.Context) error
}

func newPlan(name string) Plan {
	return Plan{Result: Result{Copy: name, Sole: []Chain{}, Problems: []string{}}}
}

// Lines joins steps, and skips the empty ones.
func Lines(steps ...fault.Step) (all fault.Step) {
	for _, step := range steps {
		switch {
		case step == fault.Step{}:
		case all == fault.Step{}:
			all = step
		default:
			all = fault.Stepf("%s\n%s", all, step)
		}
	}
	return all
}

func unreadable(c *Copy, err error) string { return "cannot read " + c.Name() + ": " + fault.Line(err) }
