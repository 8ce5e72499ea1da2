package nodecheck

import (
	"slices"

	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/monitor"
)

// Result is the result of check for one database.
type Result struct {
	Storage string `json:"storage,omitempty"`
	monitor.Verdict
	// TakeOver: the preflight has found that a first backup on this host needs --adopt.
	TakeOver bool `json:"needs_take_over,omitempty"`

	Status *monitor.Status `json:"-"` // nil: it could not be read
	Err    error           `json:"-"` // why the status could not be read
	Label  string          `json:"-"` // the database in the metrics
	Caveat Caveat          `json:"-"`
}

// Caveat is why a problem of a database may go unnoticed, or its next commit may get no backup. That depends on cron
// and the monitoring system, which zodbrepl cannot see.
type Caveat struct {
	Text string // "": there is none
	Next fault.Step
}

// add adds findings. The gravest one comes first, and determines the level and the summary.
func (r *Result) add(findings ...monitor.Finding) {
	if len(findings) == 0 {
		return
	}
	r.Findings = append(r.Findings, findings...)
	slices.SortStableFunc(r.Findings, func(a, b monitor.Finding) int { return triage.Graver(a.Level, b.Level) })
	r.Level = r.Findings[0].Level
	r.Summary = r.Findings[0].Text
}

// warnings returns a finding for each error that is not nil.
func warnings(errs ...error) (found []monitor.Finding) {
	for _, err := range errs {
		if err != nil {
			found = append(found, monitor.Finding{Level: triage.Warning, Text: err.Error(), Next: fault.NextStep(err)})
		}
	}
	return found
}
