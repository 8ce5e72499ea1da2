package incremental

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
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
	log           *history.Log
	last          repository.Increment
	isProvisional bool // a target that is down may have more
}

var errExpired = errors.New("it has expired in a target")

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
	var expired error
	isFinal := true // every target has answered
	for _, target := range r.targets() {
		log := repository.ReadLog(target)
		found, err := appliedAt(ctx, log, *zero.Previous)
		if r.Moved(); found != nil {
			return found
		}
		if err == nil {
			found, err = r.appliedInPart(ctx, log, zero)
		}
		if errors.Is(err, errExpired) {
			expired, err = err, nil
		}
		isFinal = isFinal && err == nil // the shipment reports the error
		if found != nil && (best == nil || found.last.Entry.Name.Compare(best.last.Entry.Name) > 0) {
			best = found
		}
	}
	if isFinal && expired != nil {
		r.recordUncompared(ctx, &comparison{marks: marks{earlier: zero.Previous.Name}}, expired)
	}
	if best != nil && (isFinal || at.last == nil) {
		best.isProvisional = !isFinal
		return best
	}
	if isFinal {
		*due = 0
	}
	return nil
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
	return &applied{log: log, last: last}, nil
}

// appliedInPart is appliedAt for a target that lagged. It fails for one without that epoch or the promotion, which
// may be an empty mount point.
func (r *run) appliedInPart(ctx context.Context, log *history.Log, zero history.Record) (*applied, error) {
	listing, err := log.Listing(ctx)
	if err != nil || listing.Removed(zero.Previous.Name) {
		return nil, cmp.Or(err, errExpired)
	}
	begin, err := log.Read(ctx, zero.Previous.Zero())
	if errors.Is(err, fs.ErrNotExist) {
		_, err = log.Read(ctx, zero.Name)
		return nil, err
	}
	if err != nil || r.Zeros.Find(begin.Ref()) == nil {
		return nil, err
	}
	n, _ := slices.BinarySearchFunc(listing.Entries, zero.Previous.Name, history.Name.Compare)
	if n == 0 {
		return nil, nil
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
	if !with.isProvisional {
		r.dir.Hint.UncomparedEpoch = 0
	}
	return err
}
