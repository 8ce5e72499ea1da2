package main

import (
	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/monitor"
)

// unclearAges warns of each age of the node that could be minutes or months. No prune goes by such an age.
func (o *nodeOptions) unclearAges() (all []monitor.Finding) {
	limits := map[string]string{"max-drill-age": o.maxDrillAge, "max-verify-age": o.maxVerifyAge,
		"max-audit-age": o.maxAuditAge, "max-copy-verify-age": o.maxCopyVerifyAge, "min-free-for": o.minFreeFor}
	for _, err := range app.UnclearAges(&o.Common, limits) {
		all = append(all, monitor.Finding{Level: triage.Warning, Text: err.Error(), Next: fault.NextStep(err)})
	}
	return all
}
