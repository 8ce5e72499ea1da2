package retire

import (
	"context"
	"errors"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/damagereport"
	"zodbrepl/incremental/copies/holds"
	"zodbrepl/incremental/hints"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
)

// noteChains records the chains of the remaining targets. Each may be about to become the last copy of a chain.
// Of those that were shipped from elsewhere, this host would learn only at the next audit. A crash leaves some of the
// records, which are all true.
func (s Site) noteChains(ctx context.Context, remaining stock) {
	for _, c := range s.Copies[1:] {
		found, records := remaining.of(c), s.audits(c)
		if found == nil || records == nil || s.incomplete(ctx, c, found) != nil { // it may be another disk
			continue
		}
		_ = noteUnknown(ctx, records[0], found) // a full disk must not keep the holds; the audit then records them
	}
}

func noteUnknown(ctx context.Context, of auditstate.Of, found *catalog.Catalog) error {
	known, err := of.Reaches(ctx)
	if err != nil {
		return err
	}
	for _, chain := range found.Stored {
		last := chain.Last().Entry
		if last == nil || slices.ContainsFunc(known, func(r auditstate.Reach) bool { return r.Last == last.Ref() }) {
			continue
		}
		if err := of.NoteChain(ctx, found.Repo.Log(), last.Ref()); err != nil {
			return err
		}
	}
	return nil
}

// forgetTarget removes the records of a target. A crash leaves, at the point:
//
//	"reports removed"   a target in service, whose next shipment reports its damage again
//	"holds ended"       the same, and the next prune derives its holds again
//	"audits removed"    a known target that counts as never examined; if it is gone, its chains are unknown
func (s Site) forgetTarget(ctx context.Context, c *Copy) error {
	audits := s.audits(c)
	for _, of := range audits {
		lock, err := backend.LockFile(ctx, s.home().Path(hints.ShipLock(of.Copy)), "target "+c.Name())
		if errors.Is(err, fault.Busy) {
			return fault.New(nil, "a shipment to %s is running", c.Name()).Because(err).
				Remedy("remove the target from the configuration, restart a live backup that is not the service's, " +
					"and repeat this command")
		} else if err != nil {
			return err
		}
		defer lock.Close()
	}

	for _, of := range audits {
		if err := damagereport.DropTarget(ctx, s.home(), hints.TargetID(of.Copy)); err != nil {
			return err
		}
		damagereport.DropEmptied(ctx, s.home(), of.ID())
	}
	crashpoint.At(ctx, "reports removed")

	others := slices.DeleteFunc(s.readable(), func(other *Copy) bool { return other == c })
	if err := s.endHolds(ctx, others, c.causes); err != nil {
		return err
	}
	crashpoint.At(ctx, "holds ended")

	for _, of := range audits {
		if err := of.Remove(ctx); err != nil {
			return err
		}
		if s.Data != "" {
			auditstate.Used{Data: s.Data}.ForgetTarget(ctx, of)
		}
	}
	crashpoint.At(ctx, "audits removed")

	s.dropSourceNote(ctx, c)
	for _, of := range audits {
		if err := hints.ForgetTarget(ctx, s.home(), of.Copy); err != nil {
			return err
		}
	}
	return nil
}

// causes reports whether a hold is for the sake of this target.
func (c *Copy) causes(h holds.Hold) bool {
	subject := damagereport.TargetIn(h.Subject)
	return slices.ContainsFunc(c.Names, func(name string) bool { return auditstate.IsSameCopy(name, subject) })
}

// dropSourceNote lets a directory take backups of its own. A failing disk is often read-only, so an error is ignored:
// a backup into the directory suggests retire again.
func (s Site) dropSourceNote(ctx context.Context, c *Copy) {
	if c.Err != nil || c.Dir == "" {
		return
	}
	if note, ok := hints.ReadSource(ctx, c.Place); ok && slices.Contains(s.Copies[0].Names, note.Repository) {
		_ = c.Place.Remove(ctx, hints.SourceNoteFile)
	}
}
