package round

import (
	"context"
	"errors"

	"zodbrepl/cmd/zodbrepl/internal/prune"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
)

// Prunes are the daily prunes of a round. The zero value prunes nothing; otherwise both functions are required.
type Prunes struct {
	Repository, Targets bool // the copies that are pruned

	// IsFull reports whether an error, which may be nil, has found too little space on the disk of a copy.
	IsFull func(site.Address, error) bool
	// WithHooks reads the settings for the prune of a copy as they are now. It calls run between the operator's hooks
	// and notifications of prune.
	WithHooks func(ctx context.Context, where site.Address, run func(Prune) error) error
}

// Prune has the settings of one daily prune.
type Prune struct {
	prune.Options
	// RecordDamage makes a finding of the damage with which the prune has ended, and reports whether it has.
	RecordDamage func(error) bool
}

// pruneRepository is the daily prune of the repository. Its failure is only logged if the run has failed before.
func (u *upkeep) pruneRepository(ctx context.Context) error {
	own := u.prunable.Of(site.Own)
	if len(own) == 0 {
		return nil
	}

	err := u.pruneOnceADay(ctx, own[0])
	switch {
	case errors.Is(err, fault.Busy), ctx.Err() != nil:
		u.Console.Logger().Info("prune skipped: the next backup retries", "repository", u.Repository, "err", err)
		return ctx.Err()
	case err == nil:
		return nil
	case u.after.BackupErr != nil:
		u.logFailedPrune(err)
		return nil
	case errors.Is(err, fault.Usage): // the exit code of that kind would say that nothing was done
		return fault.New(nil, "the backup succeeded, but prune did not run: %s", err).Keeping("nothing was removed").
			Remedy("%s", fault.NextStep(err))
	}
	return fault.New(nil, "the backup succeeded, but prune failed").Because(err)
}

func (m *Master) logFailedPrune(err error) {
	m.log().Error("the daily prune failed", "repository", m.Repository, "err", err, "next", fault.Next(err))
}

// pruneTargets is the daily prune of the targets. A failure is only logged.
func (u *upkeep) pruneTargets(ctx context.Context) error {
	for _, target := range u.prunable.Of(site.Target) {
		if ctx.Err() != nil {
			break
		}
		switch err := u.pruneOnceADay(ctx, target); {
		case errors.Is(err, fault.Busy), errors.Is(err, fault.Unreachable), ctx.Err() != nil:
			u.Console.Logger().Info("prune of a target skipped: the next run retries", "target", target.Address,
				"err", err)
		case err != nil:
			u.Console.Logger().Warn("a target was not pruned: zodbrepl prune -r on its own host shows why",
				"target", target.Address, "err", err)
		}
	}
	return nil
}

// pruneOnceADay has no time limit, because no backup waits for it.
func (m *Master) pruneOnceADay(ctx context.Context, c site.Copy) error {
	run := func(p Prune) error {
		p.Daily = prune.Daily{Repository: m.DB.Repository, Targets: m.DB.Targets, IsOfTarget: c.Kind == site.Target}
		_, err := prune.Run(ctx, p.Options)
		if fault.IsDamage(err) && p.RecordDamage(err) && m.heal(ctx, err) { // the finding makes the audit due
			_, err = prune.Run(ctx, p.Options)
		}
		return err
	}
	return retention.OncePerDay(ctx, m.Repository, c.Name, m.Console.Logger(), func() error {
		return m.Prunes.WithHooks(ctx, c.Address, run)
	})
}
