package transport

import (
	"cmp"
	"context"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/health/auditstate"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/timeout"
)

func (s *shipment) evidence() auditstate.Of {
	return auditstate.Of{Repository: s.Repository, Copy: s.target.String()}
}

// noteChain tells the audit of the target's newest chain: before a full backup ends it, when it has begun, and after a
// run that may have died then. A failure does not hold back the increments.
func (s *shipment) noteChain(ctx context.Context) {
	head, log := s.hint.Log.Head, repository.ReadLog(s.Repository) // s.own belongs to another goroutine
	if own, err := log.Read(ctx, head.Name); err != nil || own.Ref() != head || own.Data == nil {
		log = s.log
	}
	if err := s.evidence().NoteChain(ctx, log, head); err != nil && ctx.Err() == nil {
		s.Log.Warn("cannot record a chain for the audit", "target", s.where, "err", err)
	}
}

// noteLostEnd tells the audit how far the target has reached, before the hint forgets it. Only the audit replaces a
// damaged file that keeps this run from sending the end again; without the record, the error says what to do.
func (s *shipment) noteLostEnd(ctx context.Context) {
	_ = s.evidence().NoteChain(ctx, repository.ReadLog(s.Repository), s.sent)
}

// withUsed calls f with the record of the used copies, which knows whether it is this host's, also under another node
// name. No disk may hold up a shipment.
func (s *shipment) withUsed(ctx context.Context, f func(auditstate.Used, auditstate.Of) bool) (bool, error) {
	writer, of := s.from.Epochs[len(s.from.Epochs)-1], s.evidence()
	if writer.Path == history.Unrecorded {
		return false, nil
	}
	limit := timeout.Limit{Where: backend.Dir(filepath.Dir(writer.Path)), After: 10 * time.Second}
	return timeout.Get(ctx, limit, func() (bool, error) { return f(auditstate.Used{Data: writer.Path}, of), nil }, nil)
}

// noteUsed records that the target gets regular shipments. After a failure the next one does.
func (s *shipment) noteUsed(ctx context.Context) {
	if s.All && !s.Configured || s.from.Epochs[len(s.from.Epochs)-1].Host != s.host {
		return
	}
	_, _ = s.withUsed(ctx, func(used auditstate.Used, of auditstate.Of) bool { used.NoteTarget(of); return true })
}

// noteEmptied reports a target that had backups, and is about to be filled like a new one. check warns until a person
// has looked, unless Anew says that one has: an empty mount point looks the same. A crash leaves:
//
//	"target emptied"   the record of the loss, and no log there
func (s *shipment) noteEmptied(ctx context.Context) (err error) {
	if s.isEmptyNoted {
		return nil
	}
	defer func() { s.isEmptyNoted = err == nil }()
	isUsed, unknown := s.withUsed(ctx, auditstate.Used.Had)
	if isUsed = isUsed || unknown != nil; !isUsed && !s.hadBackups { // it is new
		return nil
	}
	of, isAnew := s.evidence(), s.Anew || s.isBegunAnew
	if isAnew {
		err = of.ForgetChains(ctx)
	}
	switch {
	case !s.AfterBackup && (isAnew || s.hasLostOnlyItsLog(ctx)):
		err = cmp.Or(err, of.Forget(ctx))
	case s.All && !s.Configured && !isUsed:
		err = of.NoteCopiedAgain(ctx)
	default:
		// Once it is filled, nothing else shows the loss. But a user who only ships need not write to the repository.
		if err = cmp.Or(err, of.NoteEmptied(ctx)); err != nil && s.AfterBackup {
			return fault.New(nil, "%s had backups and is empty, and that cannot be recorded", s.target).Because(err).
				Remedy("make the repository writable; or check the target's mount, and fill it without the record: %s",
					fault.Run("ship", "-r", s.Repository, "--all", "--target", s.where))
		}
	}
	crashpoint.At(ctx, "target emptied")
	if err != nil {
		s.Log.Warn("cannot record that a target is begun anew", "target", s.where, "err", err)
	}
	if !isAnew && !s.All {
		s.Log.Warn("the target had backups, and is empty now: copying the newest chain there", "target", s.where,
			"next", fault.Stepf("if it is not mounted, this copy is on the local disk: move it out of the mount "+
				"point, mount the target, and run %s\nif it is mounted, find out what has emptied it",
				fault.Run("ship")))
	}
	return nil
}

// hasLostOnlyItsLog reports whether a target is no empty mount point, and the audit knows which chains it had.
func (s *shipment) hasLostOnlyItsLog(ctx context.Context) bool {
	entries, _ := s.target.List(ctx, "") // in doubt check warns
	return s.hadBackups &&
		slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return repository.IsOfIncrement(e.Name()) })
}

// orEmptiedRepository adds the likely cause to the refusal of another history.
func (s *shipment) orEmptiedRepository(ctx context.Context, refusal error) error {
	if !auditstate.OfOwn(s.Repository).WasEmptied(ctx) {
		return refusal
	}
	return fault.New(nil, "").Because(refusal).Remedy("the repository was emptied; if a backup without targets has "+
		"run since, move its files aside, and continue the history of the target: %s\n%s",
		fault.Run("backup", "--target", "TARGET"), fault.NextStep(refusal))
}
