package transport

import (
	"cmp"
	"context"

	"zodbrepl/incremental/repository"
	"zodbrepl/internal/evidence"
)

func (s *shipment) evidence() evidence.Of {
	return evidence.Of{Repository: s.Repository, Copy: s.target.String()}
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

// noteEmptied reports a target that had backups, and is about to be filled like a new one. If no person has asked for
// this shipment, check warns until one has looked.
func (s *shipment) noteEmptied(ctx context.Context) {
	if !s.hadBackups {
		return
	}
	s.hadBackups = false
	of, isAnew := s.evidence(), s.Anew || s.isBegunAnew
	var err error
	if isAnew {
		err = of.ForgetChains(ctx)
	}
	if s.AfterBackup {
		err = cmp.Or(err, of.NoteEmptied(ctx))
	} else {
		err = cmp.Or(err, of.Forget(ctx))
	}
	if err != nil {
		s.Log.Warn("cannot record that a target is begun anew", "target", s.where, "err", err)
	}
	if !isAnew && !s.All {
		s.Log.Warn("the target had backups, and is empty now: it gets the newest chain", "target", s.where,
			"next", "if a file system belongs there, mount it")
	}
}
