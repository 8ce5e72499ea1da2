package main

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/rollback"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/restore/node"
	"zodbrepl/restore/rejoin"
)

// rollbackPoll is the time between two checks for a rollback. Tests change it.
var rollbackPoll = time.Second

// exitLimit is the time that watch has to write its index and exit after a divergence.
const exitLimit = 10 * time.Second

// runInTurn rejoins when a rollback that is on its way has arrived, and the service has paused.
func (o *rejoinOptions) runInTurn(ctx context.Context, r rejoin.Options) (res rejoin.Result, err error) {
	var doubt error
	st, _, _ := node.ReadState(ctx, o.Data) // rejoin reports the error
	if st.Role == node.Standby && backend.RequireUnsealed(r.Source) == nil {
		if doubt, err = o.awaitRollback(ctx, r.Source, r.Log); err != nil {
			return res, err
		}
	}
	resume, err := o.freeDataFile(ctx, r.Source, r.Log)
	if err != nil {
		return res, err
	}
	defer resume()

	res, err = rejoin.Run(ctx, r)
	if err == nil && res.Way == rejoin.Nothing {
		err = doubt
	}
	if err == nil {
		err = o.keepKey(ctx, r.Log) // before the service resumes
	}
	return res, err
}

// awaitRollback lets a standby wait until a rollback that its master has announced is in the source. doubt is why that
// is not known. It matters only if rejoin then finds nothing to do.
func (o *rejoinOptions) awaitRollback(ctx context.Context, source backend.Source, log *slog.Logger) (
	doubt, err error) {
	n, isPending, err := rollback.Pending(ctx, source)
	switch {
	case errors.Is(err, fault.Unreachable): // a second read would wait as long
		return nil, node.Unreadable(err)
	case errors.Is(err, fault.Corrupt): // it would refuse for good
		log.Warn("cannot determine whether a rollback is on its way", "repository", source, "err", err)
		return nil, nil
	case err != nil:
		return fault.New(nil, "cannot determine whether a rollback is on its way").Because(err).
			Keeping("nothing was changed"), nil
	case !isPending:
		return nil, nil
	}

	reason := n.Host + " began it at " + fault.Time(n.Announced.Truncate(time.Second))
	if o.DryRun {
		log.Warn("a rollback is on its way: without --dry-run, rejoin waits for it", "repository", source,
			"reason", reason)
		return nil, nil
	}
	log.Warn("waiting for a rollback that is on its way", "repository", source, "reason", reason)
	stopped := clock.Poll(ctx, o.timeout, rollbackPoll, func() bool {
		_, isPending, err = rollback.Pending(ctx, source)
		return !isPending && err == nil
	})
	if stopped != nil || !isPending && err == nil {
		return nil, stopped
	}
	return nil, fault.New(fault.Busy, "timed out after %s: the rollback has not reached %s; %s", o.timeout, source,
		reason).Because(err).Keeping("nothing was changed").
		Remedy("if the master is still recovering or uploading, run rejoin again, perhaps with a longer --timeout\n" +
			"if recover --in-place was interrupted on the master, run it again there")
}

// freeDataFile makes the service or watch release ZODB's lock, where that helps. Otherwise rejoin refuses the holder.
func (o *rejoinOptions) freeDataFile(ctx context.Context, source backend.Source, log *slog.Logger) (
	resume func(), err error) {
	st, _, _ := node.ReadState(ctx, o.Data) // rejoin reports the error
	isStandby := st.Role == node.Standby
	if service.Runs(o.Data) {
		// On a master only a server has the lock, and the backups of its commits must go on.
		if isStandby || !o.DryRun && filestorage.CheckLock(o.Data) == nil {
			return service.Pause(ctx, o.Data, "rejoin")
		}
	} else if isStandby && !o.DryRun {
		err = o.awaitWatch(ctx, st, source, log)
	}
	return func() {}, err
}

// awaitWatch waits while a watch outside the service reads a rollback, at whose end it exits.
func (o *rejoinOptions) awaitWatch(ctx context.Context, st node.State, source backend.Source, log *slog.Logger) error {
	isFree := func() bool { return !errors.Is(filestorage.CheckLock(o.Data), fault.Busy) }
	if st.Applied.Position == 0 || isFree() {
		return nil
	}
	f, closer, err := filestorage.Open(o.Data)
	if err != nil {
		return nil //nolint:nilerr // rejoin refuses the holder of the lock
	}
	hasArrived, _ := rollback.Arrived(ctx, source, st.Applied.Boundary, f)
	closer.Close()
	if !hasArrived {
		return nil
	}

	if st.Condition.Name == node.ConditionDiverged { // watch is exiting, or a server has the lock
		return clock.Poll(ctx, min(o.timeout, exitLimit), rollbackPoll, isFree)
	}
	log.Warn("waiting for watch, which exits when it has read the master's rollback", "data", o.Data,
		"next", "to save that time, stop watch")
	return clock.Poll(ctx, o.timeout, rollbackPoll, isFree)
}
