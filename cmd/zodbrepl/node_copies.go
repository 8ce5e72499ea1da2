package main

import (
	"context"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/hints"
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

// assessPlainText adds what to change for each new target that gets no backups for want of a key.
func (o observed) assessPlainText(ctx context.Context, s monitor.Status, v *monitor.Verdict) {
	repo := backend.Dir(o.DB.Repository.Local())
	if repo == "" || len(o.DB.Targets) == 0 || len(s.Copies) == 0 || s.Copies[0].Problem != "" {
		return
	}
	shipped := site.ParseAll(hints.Targets(ctx, repo))
	for _, target := range o.DB.Targets {
		hasBackups := slices.ContainsFunc(shipped, target.Is) || slices.ContainsFunc(s.Copies,
			func(c monitor.Copy) bool { return c.LastTID != 0 && site.Parse(c.Where).Is(target) })
		if target.Key != "" || hasBackups {
			continue
		}
		if err := o.RefusePlainText(target)(target.String()); err != nil {
			addFinding(v, monitor.Finding{Level: triage.Critical, Text: fault.Line(err), Next: fault.NextStep(err)})
		}
	}
}
