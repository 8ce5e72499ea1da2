package main

import (
	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/monitor"
)

// assessListener warns of a setting "zeo" at which watch refuses the clients for which the address is meant.
func assessListener(c *app.Common, v *monitor.Verdict) {
	var zeo app.ZEOOptions
	var public app.Public
	if c.ReadSettings("zeo zeo-clients public", append(zeo.ZEOFlags(), public.Flag())...) != nil {
		return // watch reports a wrong setting
	}
	if err := zeo.Shutout(public); err != nil {
		addFinding(v, monitor.Finding{Level: triage.Warning, Text: err.Error(), Next: fault.NextStep(err)})
	}
}
