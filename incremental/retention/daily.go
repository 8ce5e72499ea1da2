package retention

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
)

const dailyLock = "zodbrepl.prune.lock" // cron starts more runs while a prune takes long

// OncePerDay calls prune unless that was done for the place today, in local time, and returns its error. place is the
// name of the local repository repo or of one of its targets; the hints of repo keep the days. While another Daily of
// repo runs, the error is of the kind fault.Busy.
//
// A prune that fails counts as done too, so that it does not delay every backup of the day. It does not count if ctx
// has ended, or if its error is of the kind fault.Busy or fault.Unreachable: then the next call tries again.
func OncePerDay(ctx context.Context, repo backend.Dir, place string, log *slog.Logger, prune func() error) error {
	now := clock.Now(ctx)
	isDone := func() bool {
		last := hints.ReadPrune(ctx, repo).Pruned[place]
		return now.Format(time.DateOnly) == last.In(now.Location()).Format(time.DateOnly)
	}
	if isDone() {
		return nil
	}
	lock, err := backend.LockFile(ctx, repo.Path(dailyLock), "prune")
	if err != nil {
		return err
	}
	defer lock.Close()
	if isDone() { // by the run that had the lock
		return nil
	}
	err = prune()
	if errors.Is(err, fault.Busy) || errors.Is(err, fault.Unreachable) || ctx.Err() != nil {
		return err
	}
	hint := hints.ReadPrune(ctx, repo)
	hint.Pruned[place] = now.UTC()
	if err := hint.Write(ctx, repo); err != nil {
		log.Info("cannot write the hint file: the next run prunes again", "repository", repo, "err", err)
	}
	return err
}
