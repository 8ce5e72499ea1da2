package incremental

import (
	"context"
	"slices"

	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/continuity"
)

// The repository of a promoted host may have no entry of the chain that it applied as a standby. Its first full backup
// would then vouch for any damage of that time, so Data.fs is compared with the chain in a target. The targets may
// have gone down with the old master. Then the hint keeps the comparison due, from before that backup is stored until
// a run that has made it succeeds.

// applied is the end of that chain in the log of a target.
type applied struct {
	log  *history.Log
	last repository.Increment
}

// findApplied returns what Data.fs must be compared with, or nil.
func (r *run) findApplied(ctx context.Context, at *tip) *applied {
	due := &r.dir.Hint.UncomparedEpoch
	if at.last == nil && !at.isUnread && at.head.Epoch > 1 && *due != at.head.Epoch {
		*due = at.head.Epoch
		r.dir.Remember(ctx)
	}
	if *due != at.head.Epoch || r.Replaced {
		*due = 0
		return nil
	}
	zero, err := r.dir.History.Read(ctx, at.head.Zero())
	if err != nil || zero.Previous == nil || len(r.targets()) == 0 {
		return nil
	}
	var best *applied
	isFinal := true // every target has the promotion, and so all that it will ever get of the time before
	for _, target := range r.targets() {
		log := repository.ReadLog(target)
		found, err := appliedAt(ctx, log, *zero.Previous)
		if r.Moved(); found != nil {
			return found
		}
		if err == nil {
			found, err = appliedInPart(ctx, log, zero)
		}
		isFinal = isFinal && err == nil // the shipment reports the error
		if found != nil && (best == nil || found.last.Entry.Name.Compare(best.last.Entry.Name) > 0) {
			best = found
		}
	}
	if !isFinal {
		return nil
	}
	if best == nil {
		*due = 0
	}
	return best
}

// appliedAt returns the newest increment up to an entry, or nil.
func appliedAt(ctx context.Context, log *history.Log, entry history.Ref) (*applied, error) {
	record, ok, err := log.NewestIncrement(ctx, entry)
	if !ok || err != nil {
		return nil, err
	}
	last, err := repository.IncrementOf(record)
	if err != nil {
		return nil, err
	}
	return &applied{log, last}, nil
}

// appliedInPart is appliedAt for a target that lagged. It fails until the target has the promotion.
func appliedInPart(ctx context.Context, log *history.Log, zero history.Record) (*applied, error) {
	if there, err := log.Read(ctx, zero.Name); err != nil || there.Ref() != zero.Ref() {
		return nil, err
	}
	listing, err := log.Listing(ctx)
	n, _ := slices.BinarySearchFunc(listing.Entries, zero.Previous.Name, history.Name.Compare)
	if err != nil || n == 0 || listing.Entries[n-1].Epoch != zero.Previous.Epoch {
		return nil, err
	}
	last, err := log.Read(ctx, listing.Entries[n-1])
	if err != nil {
		return nil, err
	}
	return appliedAt(ctx, log, last.Ref())
}

// compareApplied makes the comparison, if Data.fs has no backup of its own yet or has just proved equal to it.
func (r *run) compareApplied(ctx context.Context, seen observation, with *applied, c *comparison) (err error) {
	if with == nil || seen.tip.last != nil && c.likeness != continuity.Intact {
		return nil
	}
	seen.tip, seen.broken = &tip{last: &with.last}, "only a target has the chain"
	found, err := r.compareBytes(ctx, seen, c.source, true)
	found.marks, _ = r.readMarks(ctx, with.log, &with.last) // the comparison needs that entry too
	if found.wasAltered = c.wasAltered; err == nil && found.likeness == continuity.Unlike {
		found, err = r.comparePacked(ctx, seen, found)
	}
	if found.report != nil {
		c.source, c.likeness, c.report = found.source, continuity.Altered, found.report
		c.earlier, c.noDelta = found.earlier, chainHasDamage
	}
	known, _ := r.dir.Findings.Get(finding.AlteredData)
	if found.likeness == continuity.Intact && known.TID <= with.last.Entry.Data.LastTID { // it reaches that damage
		c.likeness = continuity.Intact
	}
	c.isMadeUp = c.isMadeUp && found.likeness != continuity.Unlike
	c.gone, c.keepsEarlier, c.isPartial = found.gone, found.keepsEarlier, c.isPartial || found.isPartial
	r.dir.Hint.UncomparedEpoch = 0
	return err
}
