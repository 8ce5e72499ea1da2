package inplace

import (
	"context"
	"slices"

	"zodbrepl/internal/fault"
	"zodbrepl/restore/integrity"
)

// Group recovers several databases to one recovery point. Their intents stay until the last one is recovered, so that
// the run after an interruption gives the others the same point. The caller calls Prepare, then Run for each database
// between its hooks, and then Finish, also after an error.
type Group []*Recovery

// Run recovers the database with an index, and keeps ZODB's lock. The result is as that of Recovery.Run.
func (g Group) Run(ctx context.Context, i int) (*Result, error) { return g[i].run(ctx) }

// Finish releases the locks, and returns the error of the group. err is the error of Prepare or of any Run. Unless
// the databases may be left at different points, it removes the intents, calls checkFit, and compares the blobs.
func (g Group) Finish(ctx context.Context, err error, checkFit func([]integrity.Database) error) error {
	if err != nil && slices.ContainsFunc(g, func(p *Recovery) bool { return p.isUnfinished }) &&
		slices.ContainsFunc(g, func(p *Recovery) bool { return !p.isDone }) {
		for _, p := range g {
			p.release()
		}
		return err
	}

	var databases []integrity.Database
	for _, p := range g {
		p.withdraw(ctx)
		p.release()
		databases = append(databases, integrity.Database{Name: p.options.DB.Configured.NameInZODB(), Path: p.data})
	}
	if err == nil && !g[0].options.DryRun {
		err = checkFit(databases)
	}
	for _, p := range g {
		if failure := p.compareBlobs(ctx); err == nil {
			err = failure
		}
	}
	return err
}

// Prepare finds what would stop one database before another is changed. A database with a hook is only examined
// after it, since that hook usually stops the server.
func (g Group) Prepare(ctx context.Context) error {
	point, err := readPoint(ctx, g...)
	if err != nil {
		return err
	}
	if point.Latest && point.Before {
		return fault.New(fault.Usage, "recover: before:latest is another recovery point in each database").
			Remedy("give a time or a name, or select a database with --storage")
	}

	for _, p := range g {
		p.point = point
		if p.intent.IsLatest {
			if p.point, err = readPoint(ctx, p); err != nil {
				return err
			}
		}
		if p.options.DryRun || p.hasHook {
			continue
		}
		err := p.begin(ctx)
		if err == nil {
			err = p.rehearse(ctx)
		}
		if err != nil {
			return fault.New(nil, "database %s", p.options.DB.Name).Because(p.command.Explain(err)).
				Keeping("no database was changed")
		}
	}
	return nil
}

// rehearse returns the error of a recovery point that the database does not have, and leaves p as it was.
func (p *Recovery) rehearse(ctx context.Context) error {
	trial := *p
	trial.isRehearsal = true
	if err := trial.examineTargets(ctx); err != nil {
		return err
	}
	_, err := trial.locate(ctx, true)
	return err
}
