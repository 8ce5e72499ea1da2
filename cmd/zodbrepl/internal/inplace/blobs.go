package inplace

import (
	"context"

	"zodbrepl/internal/fault"
)

// CompareBlobs reads the blobs that Run has found in place, and replaces those that differ from their backups. That
// may take hours, so it comes last: ZEO and the backups may be running. It does nothing unless ZEO may start.
func (p *Recovery) CompareBlobs(ctx context.Context) error {
	if !p.isDone {
		return nil
	}
	return p.compareBlobs(ctx)
}

func (p *Recovery) compareBlobs(ctx context.Context) error {
	if p.uncompared == nil {
		return nil
	}
	r, err := p.newRecovery(ctx)
	if err == nil {
		if p.options.OnRecovered != nil {
			p.options.OnRecovered(p.data)
		}
		r.Output = ""
		r.InPlace = false
		r.Blobs.Deep = true
		_, err = r.Restore(ctx, *p.uncompared)
	}
	if err == nil {
		return nil
	}
	next := fault.NextStep(err)
	if next == (fault.Step{}) || ctx.Err() != nil {
		next = fault.Stepf("compare them again: %s", fault.Run("recover", "--blobs", p.options.Blobs))
	}
	return p.command.Explain(fault.New(nil, "the blobs in %s are not verified", p.options.Blobs).Because(err).
		Keeping("%s is recovered, and ZEO may start: do not repeat --in-place", p.data).Remedy("%s", next))
}
