package main

import (
	"context"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
)

// assessOwnRepository warns if a standby could not back up as the master.
func (o observed) assessOwnRepository(ctx context.Context, v *monitor.Verdict) {
	own := o.DB.AsMaster()
	st, _, err := node.ReadState(ctx, o.Data) // the status has reported an error
	if own == "" || o.offline || err != nil || st.Role != node.Standby {
		return
	}
	if from, _, _ := o.DB.Followed(); from.LeadsTo(o.DB.Configured.Repository) { // the status is about that one
		return
	}

	limit := timeout.Limit{Where: own, After: app.ShortPatience}
	if err := timeout.Do(ctx, limit, func() error { return st.FirstBackupRefusal(ctx, own) }); err != nil {
		addFinding(v, monitor.Finding{Level: triage.Warning, Text: fault.Line(err), Next: fault.NextStep(err)})
	}
}
