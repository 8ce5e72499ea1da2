package inplace

import (
	"context"
	"errors"

	"zodbrepl/cmd/zodbrepl/internal/datafs"
	"zodbrepl/cmd/zodbrepl/internal/rollback"
	"zodbrepl/cmd/zodbrepl/internal/round"
	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore/clientcache"
	"zodbrepl/transport"
	"zodbrepl/transport/live"
)

// saveLastCommits backs up Data.fs. unsaved is a failure after which the recovery goes on: a damaged or outdated
// Data.fs, or an import that has filled the repository, is a reason to recover. No commit that is in no backup is
// replaced without --discard.
func (p *Recovery) saveLastCommits(ctx context.Context) (unsaved, err error) {
	var doc round.Result
	switch {
	case p.isLost(), p.stale != nil && !p.stale.hasOwnCommits:
		return nil, nil
	case p.stale != nil: // no target would take it
		_, err = p.backup.BackUp(ctx)
	default:
		doc, err = p.backup.BackUpAndShip(ctx)
	}

	switch {
	case err == nil:
		return nil, nil
	case ctx.Err() != nil, errors.Is(err, fault.Refused):
	case doc.HasFailedToShip:
		p.options.Log.Warn("the last commits are in the repository, but not in every target", "err", err)
		return nil, nil
	case p.wasInterrupted && errors.Is(err, repository.ErrWentBack):
		return nil, nil
	case !errors.Is(err, fault.Busy) && !errors.Is(err, fault.Usage):
		p.options.Log.Warn("the backup before the recovery has failed", "data", p.data, "err", err)
		return err, nil
	}
	return nil, fault.New(nil, "cannot back up the last commits").Because(err).Keeping("Data.fs is unchanged")
}

// withUnsaved replaces the advice to back up first in the refusal of a Data.fs whose backup has just failed.
func withUnsaved(refusal, unsaved error) error {
	if unsaved == nil || !errors.Is(refusal, fault.Diverged) {
		return refusal
	}
	discard := fault.Run("recover", "--discard")
	if fault.IsUnwritable(unsaved) {
		return fault.New(nil, "").Because(refusal).
			Remedy("to lose the undone transactions, or after you have copied Data.fs to another disk: %s\n"+
				"to keep them in the backups, give the repository free space and write access, and run this command "+
				"again", discard)
	}
	return fault.New(nil, "").Because(refusal).
		Remedy("to recover all the same and keep the old file, rename Data.fs, and run this command again\n"+
			"to lose the transactions that are in no backup: %s\n"+
			"to see how they can still be backed up: %s", discard, fault.Run("status"))
}

// isRollback reports whether the recovered Data.fs is missing commits that a copy or a standby may have. Only then do
// the backups get the consent of --replaced: after the recovery of the newest state, a target that has more must still
// refuse.
func (p *Recovery) isRollback(ctx context.Context, doc Result) bool {
	if p.stale != nil {
		return doc.LastTID != p.stale.Last
	}
	isBeforeRepository := !p.point.Latest && p.lastSaved(ctx) > doc.LastTID
	return !doc.Newest || p.intent.HasUnsaved || isBeforeRepository
}

// undoesJournal reports whether the recovery undoes commits that the repository has only in the journal of a live
// backup. That happens if Data.fs is lost or damaged, so that no last increment could be made of them.
func (p *Recovery) undoesJournal(ctx context.Context, doc Result) bool {
	if p.point.Latest && !p.point.Before {
		return false
	}
	saved, err := live.ReadSaved(ctx, p.backup.Repository, p.data) // the backup reports an error
	return err == nil && saved.Journal.LastTID > max(saved.Increment.LastTID, doc.LastTID)
}

// settle makes a Data.fs that may have lost commits ready for ZEO and for any backup. It writes nothing into the
// repository.
func (p *Recovery) settle(ctx context.Context, isRollback bool) error {
	earlier := rollback.ReadPending(ctx, p.data)
	if err := p.expireCaches(ctx); err != nil || !isRollback {
		return err
	}

	last, err := datafs.LastTID(ctx, p.data)
	if err != nil {
		return err
	}
	r := rollback.Pending{LastTID: last, HasUnsaved: p.intent.HasUnsaved || p.stale != nil}
	isPending := earlier != nil && earlier.LastTID == last
	if p.stale == nil && (isPending || !r.HasUnsaved && p.lastSaved(ctx) == last) { // an earlier run has come here
		return nil
	}
	r.NeedsFull = p.stale != nil || r.HasUnsaved && transport.FindAhead(ctx, p.backup.ContinueOptions(ctx)) != nil
	if err := r.Write(p.data); err != nil {
		return err
	}
	crashpoint.At(ctx, "rollback pending")
	return nil
}

// expireCaches ends Data.fs with the empty transactions that make ZEO clients drop their caches. Those of an
// interrupted run count, since they are after the horizon.
func (p *Recovery) expireCaches(ctx context.Context) error {
	data, err := incremental.ResolveData(p.data)
	if err != nil {
		return err
	}
	o := clientcache.Options{From: filestorage.MagicSize, Lost: p.intent.Horizon,
		Count: clientcache.QueueSize(data, p.options.QueueSize)}
	_ = datafs.WalkBack(ctx, p.data, func(t filestorage.Transaction) bool { // Expire reports an error
		o.From = t.End()
		return t.IsEmpty() && t.TID > o.Lost
	})
	return clientcache.Expire(ctx, p.data, o)
}

// recordOnly finishes the run that has replaced a Data.fs which is in use. The new commits stay, so it never succeeds.
func (p *Recovery) recordOnly(ctx context.Context) error {
	if ahead := p.findAhead(ctx); ahead != nil {
		p.stale = &staleHost{Ahead: *ahead}
	}
	if rollback.ReadPending(ctx, p.data) == nil {
		if err := p.settle(ctx, true); err != nil {
			return err
		}
	}
	if err := p.record(ctx, Result{IsRollback: true}); err != nil {
		p.options.Log.Warn("Data.fs is recovered already, and keeps the commits that were made since", "data",
			p.data)
		return err
	}
	return p.inUse().Keeping("that recovery is finished now, and these commits are kept and backed up").
		Remedy("to go on with them, start ZEO\nto undo them all: %s\n"+
			"for the recovery point that --at means now, run this command again",
			fault.Run("recover", "--at", p.intent.Exact))
}

// inUse is the refusal to guess whether the command means the interrupted recovery or a new one.
func (p *Recovery) inUse() *fault.Error {
	return fault.New(fault.Refused, "an interrupted run has recovered %s to %s, and it has commits that were made "+
		"since", p.data, p.intent.Exact)
}

// record backs up the recovered Data.fs, and ships that.
func (p *Recovery) record(ctx context.Context, doc Result) error {
	b := p.backup
	// With the consent, a target sets its journal aside and takes the history of the repository.
	if s := p.stale; s != nil && !(s.IsOnlyJournal && doc.IsRollback) {
		if err := p.continueTarget(ctx, s.Ahead, doc.IsRollback); err != nil {
			return fault.New(nil, "%s is recovered", p.data).Because(err).Keeping("no backup was removed")
		}
	}
	b.ExpectsFull = b.ExpectsFull || doc.IsRollback

	backup, err := b.BackUpAndShip(ctx)
	p.isDone = err == nil || !live.IsFinal(err) && ctx.Err() == nil
	switch {
	case err == nil:
		return nil
	case !p.isDone:
		return fault.New(nil, "%s is recovered, but its backup has failed", p.data).Because(err).
			Keeping("the earlier backups are unchanged").
			Remedy("keep ZEO stopped, fix the cause, and run this command again\n%s", fault.NextStep(err))
	case backup.HasFailedToShip:
		return fault.New(nil, "%s is recovered, but its backup has not reached every target", p.data).Because(err).
			Keeping("the recovery is recorded in %s; the next backup ships it", b.Repository).
			Remedy("start ZEO\n%s", fault.NextStep(err))
	}
	return fault.New(nil, "%s is recovered, but its backup has failed", p.data).Because(err).
		Keeping("the earlier backups are unchanged; the next backup that succeeds records the recovery").
		Remedy("start ZEO; the site has no new backups until the cause is fixed\n%s", fault.NextStep(err))
}
