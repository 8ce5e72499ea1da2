package main

import (
	"context"

	"zodbrepl/cmd/zodbrepl/internal/rollback"
	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/node"
	"zodbrepl/restore/rejoin"
)

// runInTurn rejoins while the service has paused.
func (o *rejoinOptions) runInTurn(ctx context.Context, r rejoin.Options) (res rejoin.Result, err error) {
	resume, err := o.pauseService(ctx)
	if err != nil {
		return res, err
	}
	defer resume()

	res, err = rejoin.Run(ctx, r)
	if err == nil {
		err = o.keepKey(ctx, r.Log) // before the service resumes
	}
	if err == nil && !o.DryRun {
		err = forgetRecovery(o.Data)
	}
	return res, err
}

// forgetRecovery removes the records of a recovery in place, which would apply again after a promotion.
func forgetRecovery(data string) error {
	if err := durable.Remove(data+rollback.IntentExt, data+rollback.PendingExt); err != nil {
		return fault.Unwritable(data+rollback.IntentExt, err, "run this command again")
	}
	return nil
}

// pauseService makes the service release ZODB's lock, where that helps. Otherwise rejoin refuses the holder.
func (o *rejoinOptions) pauseService(ctx context.Context) (resume func(), err error) {
	st, _, _ := node.ReadState(ctx, o.Data) // rejoin reports the error
	// On a master only a server has the lock, and the backups of its commits must go on.
	if service.Runs(o.Data) && (st.Role == node.Standby || !o.DryRun && filestorage.CheckLock(o.Data) == nil) {
		return service.Pause(ctx, o.Data, "rejoin")
	}
	return func() {}, nil
}
