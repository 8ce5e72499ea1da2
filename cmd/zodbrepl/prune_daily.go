package main

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/auditor"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
	"zodbrepl/transport"
)

// dailyPrune is the prune that follows a backup or a shipment.
type dailyPrune struct {
	after *app.Common // the options of that command
	out   *ui.Console
	repo  backend.Dir
	audit *auditor.Runner // takes a due turn first, since another copy may have lost what expires here
}

// ofRepository is the daily prune of the repository after a backup.
func (d dailyPrune) ofRepository(ctx context.Context) error {
	log, own := d.out.Logger(), d.after.DB.Repository.AsPath()
	err := d.onceADay(ctx, own, func() error { return d.prune(ctx, own, false) })
	if errors.Is(err, fault.Busy) || ctx.Err() != nil {
		log.Info("prune skipped: the next backup retries", "repository", d.repo, "err", err)
		return ctx.Err()
	}
	return err
}

// afterSuccess returns the error of a backup that has succeeded, and whose daily prune has ended with err.
func afterSuccess(ctx context.Context, err error) error {
	switch {
	case ctx.Err() != nil && err != nil:
		return err
	case errors.Is(err, fault.Usage): // of prune; the exit code would say that nothing was done
		return fault.New(nil, "the backup succeeded, but prune did not run: %s", err).Keeping("nothing was removed").
			Remedy("%s", fault.NextStep(err))
	case err != nil:
		return fault.New(nil, "the backup succeeded, but prune failed").Because(err)
	}
	return nil
}

// hasEverything reports whether a shipment has succeeded for a target.
func hasEverything(target site.Address, shipped []transport.TargetResult) bool {
	return slices.ContainsFunc(shipped, func(r transport.TargetResult) bool {
		return r.Target == target.String() && r.Error == ""
	})
}

// ofTargets is the daily prune of the targets that have everything, or that the error of the shipment shows to be
// full. A failure is only logged.
func (d dailyPrune) ofTargets(ctx context.Context, shipped []transport.TargetResult, failure error) {
	log := d.out.Logger()
	for _, target := range d.after.DB.Targets {
		if ctx.Err() != nil || !hasEverything(target, shipped) && !d.after.Advisor().IsFull(target, failure) {
			continue
		}
		err := d.onceADay(ctx, target, func() error { return d.prune(ctx, target, true) })
		switch {
		case errors.Is(err, fault.Busy), errors.Is(err, fault.Unreachable), ctx.Err() != nil:
			log.Info("prune of a target skipped: the next run retries", "target", target, "err", err)
		case err != nil:
			log.Warn("a target was not pruned: zodbrepl prune -r on its own host shows why", "target", target,
				"err", err)
		}
	}
}

func (d dailyPrune) onceADay(ctx context.Context, where site.Address, prune func() error) error {
	return retention.OncePerDay(ctx, d.repo, where.Name, d.out.Logger(), prune)
}

// prune runs prune on the repository or a target, with its own hooks and notifications, and prints no result.
// It has no time limit, because no backup waits for it: see housekeeping.
func (d dailyPrune) prune(ctx context.Context, where site.Address, isTarget bool) error {
	o, err := d.optionsFor(where, isTarget)
	if err != nil {
		return err
	}
	r, err := o.DB.Retention()
	if err != nil {
		return err
	}

	d.audit.Turn(ctx)
	out := app.Notifying(ctx, *d.out, o, false) // the output passes the filter of the other command
	out.Stdout = io.Discard
	out.JSON = false
	return app.WithHooks(ctx, o, out, func() (any, error) {
		err := o.prune(ctx, r, out)
		if fault.IsDamage(err) && app.RecordDamage(ctx, &o.Common, out.Logger(), err) && d.audit.Turn(ctx) {
			err = o.prune(ctx, r, out) // the audit has healed what the prune has found
		}
		return nil, err
	})
}

// optionsFor returns the options of the prune of a copy.
func (d dailyPrune) optionsFor(where site.Address, isTarget bool) (*pruneOptions, error) {
	shared, err := d.after.ForStep(pruneCommand())
	o := &pruneOptions{Common: shared, origin: d.after.DB.Repository, targets: d.after.DB.Targets,
		isOfTarget: isTarget}
	o.Repository = where.String()
	o.DB.Repository = where
	return o, cmp.Or(err, o.ReadSettings("jobs", o.JobsFlag()), o.ReadNotifications("prune"))
}
