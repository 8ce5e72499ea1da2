package main

import (
	"context"

	"zodbrepl/internal/fault"
)

// compareBlobs reads the blobs that the recovery has found in place, and replaces those that differ from their
// backups. That may take hours, so it comes last: ZEO and the backups may be running.
func (p *inPlace) compareBlobs(ctx context.Context) error {
	if p.uncompared == nil {
		return nil
	}
	r, err := p.newRecovery(ctx)
	if err == nil {
		p.job().announceComparison(p.output)
		r.Output, r.InPlace, r.Blobs.Deep = "", false, true
		_, err = r.Restore(ctx, *p.uncompared)
	}
	if err == nil {
		return nil
	}
	next := fault.NextStep(err)
	if next == (fault.Step{}) || ctx.Err() != nil {
		next = fault.Stepf("compare them again: %s", fault.Run("recover", "--blobs", p.Blobs))
	}
	return p.Advisor().Explain(fault.New(nil, "the blobs in %s are not verified", p.Blobs).Because(err).
		Keeping("%s is recovered, and ZEO may start: do not repeat --in-place", p.output).Remedy("%s", next))
}
