package main

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/integrity"
)

// runSeveralInPlace recovers all databases to one recovery point. Their intents stay until the last one is recovered,
// so that the run after an interruption gives the others the same point.
func runSeveralInPlace(ctx context.Context, r *app.Request) error {
	var all []*inPlace
	out := r.Console()
	for _, j := range r.Jobs {
		if err := errors.Join(j.Unresolved, j.Invalid); err != nil {
			return err
		}
		p, err := newInPlace(ctx, j.Options.(*recoverOptions), out)
		if err != nil {
			return fault.New(nil, "database %s", j.Storage).Because(err)
		}
		defer p.release()
		defer p.ReadOnce("")()
		all = append(all, p)
	}

	err := prepareSeveral(ctx, all, out)
	if err == nil {
		err = app.EachWithResult(func(ctx context.Context, o *recoverOptions, out *ui.Console) (any, error) {
			p := all[slices.IndexFunc(all, func(p *inPlace) bool { return p.recoverOptions == o })]
			p.out = out
			p.backup.SetConsole(roundConsole{out})
			return p.run(ctx)
		})(ctx, r)
	}
	if err != nil && slices.ContainsFunc(all, func(p *inPlace) bool { return p.isUnfinished }) &&
		slices.ContainsFunc(all, func(p *inPlace) bool { return !p.isDone }) {
		return err
	}

	var databases []integrity.Database
	for _, p := range all {
		p.withdraw(ctx)
		p.release()
		databases = append(databases, integrity.Database{Name: p.Storage, Path: p.output})
	}
	if err == nil && !all[0].DryRun {
		err = reportFit(ctx, databases, out)
	}
	for _, p := range all {
		err = cmp.Or(err, p.compareBlobs(ctx))
	}
	return err
}

// prepareSeveral finds what would stop one database before another is changed. A database with a hook is only examined
// after it, since that hook usually stops the server.
func prepareSeveral(ctx context.Context, all []*inPlace, out *ui.Console) error {
	point, err := readPoint(ctx, out, all...)
	if err != nil {
		return err
	}
	if point.Latest && point.Before {
		return fault.New(fault.Usage, "recover: before:latest is another recovery point in each database").
			Remedy("give a time or a name, or select a database with --storage")
	}

	for _, p := range all {
		p.point = point
		if p.intent.IsLatest {
			if p.point, err = readPoint(ctx, out, p); err != nil {
				return err
			}
		}
		if p.DryRun || p.Before != "" {
			continue
		}
		err := p.begin(ctx)
		if err == nil {
			err = p.rehearse(ctx)
		}
		if err != nil {
			return fault.New(nil, "database %s", p.Storage).Because(p.Advisor().Explain(err)).
				Keeping("no database was changed")
		}
	}
	return nil
}

// rehearse returns the error of a recovery point that the database does not have, and leaves p as it was.
func (p *inPlace) rehearse(ctx context.Context) error {
	trial, options := *p, *p.recoverOptions
	trial.recoverOptions = &options
	trial.isRehearsal = true
	if err := trial.examineTargets(ctx); err != nil {
		return err
	}
	_, err := trial.locate(ctx, true)
	return err
}
