package transport

import (
	"cmp"
	"context"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/internal/sys/timeout"
)

// auditNotes records what the audit needs to know of a target: that it is in use, which chains it has had, and that it
// was emptied.
type auditNotes struct {
	route                        route
	all, configured, afterBackup bool // see ShipOptions
	hadBackups                   bool // the target had backups before this run, by the hint

	mount func(context.Context) diskspace.Mount // see mountFinder

	isEmptyNoted, hasGoneBack, isMountChecked bool // in this run
}

func (a *auditNotes) records() auditstate.Of {
	return auditstate.Of{Repository: a.route.repo, Copy: a.route.target.String()}
}

// noteChain tells the audit of the target's newest chain: before a full backup ends it, when it has begun, and after a
// run that may have died then. A failure does not hold back the increments.
func (a *auditNotes) noteChain(ctx context.Context, targetLog *history.Log, head history.Ref) {
	log := repository.ReadLog(a.route.repo) // another goroutine uses the shipment's log of the repository
	if own, err := log.Read(ctx, head.Name); err != nil || own.Ref() != head || own.Data == nil {
		log = targetLog
	}
	if err := a.records().NoteChain(ctx, log, head); err != nil && ctx.Err() == nil {
		a.route.logger.Warn("cannot record a chain for the audit", "target", a.route.where, "err", err)
	}
}

// noteLostEnd tells the audit how far the target has reached, before the hint forgets it. Only the audit replaces a
// damaged file that keeps this run from sending the end again; without the record, the error says what to do.
func (a *auditNotes) noteLostEnd(ctx context.Context, head, end history.Ref) {
	if head.Epoch == end.Epoch {
		_ = a.records().NoteChain(ctx, repository.ReadLog(a.route.repo), end)
	}
}

// withUsed calls f with the record of the used copies, which knows whether it is this host's, also under another node
// name. No disk may hold up a shipment. writer is the newest epoch of the repository.
func (a *auditNotes) withUsed(ctx context.Context, writer history.Epoch,
	f func(auditstate.Used, auditstate.Of) bool) (bool, error) {
	of := a.records()
	if writer.Path == history.Unrecorded {
		return false, nil
	}
	limit := timeout.Limit{Where: backend.Dir(filepath.Dir(writer.Path)), After: 10 * time.Second}
	return timeout.Get(ctx, limit, func() (bool, error) { return f(auditstate.Used{Data: writer.Path}, of), nil }, nil)
}

// noteUsed records that the target gets regular shipments. After a failure the next one does.
func (a *auditNotes) noteUsed(ctx context.Context, writer history.Epoch) {
	if a.all && !a.configured || writer.Host != a.route.host {
		return
	}
	_, _ = a.withUsed(ctx, writer, func(used auditstate.Used, of auditstate.Of) bool {
		used.NoteTarget(ctx, of)
		return true
	})
}

// noteEmptied reports a target that had backups, and is about to be filled like a new one. check warns until the
// audit ends that, unless isAnew says that a person knows of it. A crash leaves:
//
//	"target emptied"   the record of the loss, and no log there
func (a *auditNotes) noteEmptied(ctx context.Context, hint *hints.Target, writer history.Epoch,
	isAnew bool) (err error) {
	if a.isEmptyNoted {
		return nil
	}
	defer func() { a.isEmptyNoted = err == nil }()
	isUsed, unknown := a.withUsed(ctx, writer, func(used auditstate.Used, of auditstate.Of) bool {
		return used.Had(ctx, of)
	})
	if isUsed = isUsed || unknown != nil; !isUsed && !a.hadBackups { // it is new
		return nil
	}
	of := a.records()
	_ = of.NoteMounted(ctx, a.mount(ctx)) // the record of the loss reports a failure
	now, earlier := a.mount(ctx), hint.Disk.Mount
	emptied := auditstate.EmptiedOn(now, earlier)
	emptied.MayBeUnmounted = !a.route.storesObjects() && !now.Shows(earlier)
	if isAnew {
		err = of.ForgetChains(ctx)
	}
	switch {
	case !a.afterBackup && (isAnew || a.hasLostOnlyItsLog(ctx)):
		forgetErr := of.Forget(ctx)
		err = cmp.Or(err, forgetErr)
	case a.all && !a.configured && !isUsed:
		err = of.NoteCopiedAgain(ctx, emptied)
	default:
		// Once it is filled, nothing else shows the loss. But a user who only ships need not write to the repository.
		noteErr := of.NoteEmptied(ctx, emptied)
		if err = cmp.Or(err, noteErr); err != nil && a.afterBackup {
			return fault.New(nil, "%s had backups and is empty, and that cannot be recorded", a.route.target).
				Because(err).
				Remedy("make the repository writable; or check the target's mount, and fill it without the record: %s",
					fault.Run("ship", "-r", a.route.repo, "--all", "--target", a.route.where))
		}
	}
	crashpoint.At(ctx, "target emptied")
	hint.NoteMount(a.mount(ctx))
	if err != nil {
		a.route.logger.Warn("cannot record that a target is begun anew", "target", a.route.where, "err", err)
	}
	if !isAnew && !a.all {
		a.route.logger.Warn("the target had backups, and is empty now: copying the newest chain there",
			"target", a.route.where,
			"next", fault.Stepf("if it is not mounted, this copy is on the local disk: move it out of the mount "+
				"point, mount the target, and run %s\nif it is mounted, find out what has emptied it",
				fault.Run("ship")))
	}
	return nil
}

// hasLostOnlyItsLog reports whether a target is no empty mount point, and the audit knows which chains it had.
func (a *auditNotes) hasLostOnlyItsLog(ctx context.Context) bool {
	entries, _ := a.route.target.List(ctx, "") // in doubt check warns
	return a.hadBackups &&
		slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return repository.IsOfIncrement(e.Name()) })
}
