package incremental

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// The repository of a promoted host may have no entry of the chain that it applied as a standby. Its first full backup
// would then vouch for any damage of that time, so Data.fs is compared with the chain in another copy. Those may have
// gone down with the old master. Then the hint keeps the comparison due, from before that backup is stored until a run
// that has made it succeeds. While it waits for a target, a finding of the depth Recent retains the chain there.

// applied is the end of that chain in the log of another copy.
type applied struct {
	source        backend.Source
	log           *history.Log
	last          repository.Increment
	isWhole       bool // it reaches the promotion
	isProvisional bool // a target that is down may have more
}

// answers are what the other copies have of that chain.
type answers struct {
	best    *applied
	expired error
	down    error // of the first copy that could not be read
	isEmpty bool  // a copy is new, or an empty mount point
}

func (a answers) isFinal() bool { return a.down == nil && !a.isEmpty }

var (
	errExpired = errors.New("it has expired in a target")
	errEmpty   = errors.New("the copy has neither that epoch nor the promotion")
)

// findApplied returns what Data.fs must be compared with, or nil.
func (r *run) findApplied(ctx context.Context, at *tip) *applied {
	hint := &r.dir.Hint
	_, isWaiting := r.uncompared(finding.Recent)
	isFirst := at.last == nil && !at.isUnread && at.head.Epoch > 1
	if (isFirst || isWaiting) && hint.UncomparedEpoch != at.head.Epoch {
		hint.UncomparedEpoch = at.head.Epoch
		r.dir.Remember(ctx)
	}
	if hint.UncomparedEpoch != at.head.Epoch || r.Replaced {
		r.endApplied()
		return nil
	}
	zero, err := r.dir.History.Read(ctx, at.head.Zero())
	if err != nil || zero.Previous == nil {
		r.isComparisonOwed = isWaiting
		return nil
	}
	// A copy that is gone for good must not cost each run its timeout.
	others := r.openCopies(r.OtherCopies)
	asked := fmt.Sprint(at.head.Epoch, r.now.UTC().Truncate(24*time.Hour).Unix(), r.targets(), others)
	if hint.FailedSearch == asked && !isWaiting && !r.Deep {
		return nil
	}
	hint.FailedSearch = ""
	got := r.askForApplied(ctx, r.targets(), zero, answers{})
	ofTargets := got
	if got = r.askForApplied(ctx, others, zero, got); got.best != nil && got.best.isWhole {
		ofTargets, got.expired = answers{}, nil
	}
	if ofTargets.down != nil {
		r.recordWaiting(ctx, ofTargets.down)
	} else if ofTargets.isFinal() && got.expired != nil {
		r.recordUncompared(ctx, &comparison{marks: marks{earlier: zero.Previous.Name}}, got.expired)
	}
	switch best := got.best; {
	case best != nil && (ofTargets.isFinal() || at.last == nil):
		best.isProvisional = !ofTargets.isFinal()
		r.isComparisonOwed = true
		r.copies = append([]backend.Source{best.source}, slices.DeleteFunc(r.copies, func(s backend.Source) bool {
			return s.String() == best.source.String()
		})...)
		return best
	case !ofTargets.isFinal():
	case got.expired != nil || got.isFinal() && len(r.targets()) > 0:
		r.endApplied()
	default:
		hint.FailedSearch = asked
	}
	return nil
}

// endApplied ends the comparison in the hint. The end of its finding follows when the run has succeeded.
func (r *run) endApplied() {
	r.dir.Hint.UncomparedEpoch = 0
	r.isComparisonOwed = false
	r.dir.Hint.FailedSearch = ""
}

// recordWaiting retains the chain while a target is down. The shipment reports the outage.
func (r *run) recordWaiting(ctx context.Context, down error) {
	if _, isKnown := r.uncompared(finding.Recent); !isKnown {
		r.dir.Found(ctx, finding.UncomparedData, finding.Recent, r.live, fault.New(nil, "since its promotion, %s "+
			"has not been compared with the old master's backups, so damage may be unnoticed: %s", r.live,
			fault.Line(down)).
			Remedy("when that target is back, the next backup compares them\n"+
				"if the target is lost: remove it from the targets"))
	}
	r.isComparisonOwed = true
}

// askForApplied adds the answers of copies, until one has the whole chain.
func (r *run) askForApplied(ctx context.Context, copies []backend.Source, zero history.Record, got answers) answers {
	for _, source := range copies {
		if got.best != nil && got.best.isWhole {
			break
		}
		log := repository.ReadLog(source)
		found, err := appliedAt(ctx, log, *zero.Previous)
		if r.Moved(); found != nil {
			found.isWhole = true
		} else if err == nil {
			found, err = r.appliedInPart(ctx, log, zero)
		}
		switch {
		case errors.Is(err, errExpired):
			got.expired = err
		case errors.Is(err, errEmpty):
			got.isEmpty = true
		default:
			got.down = cmp.Or(got.down, err)
		}
		if found != nil && (found.isWhole || got.best == nil ||
			found.last.Entry.Name.Compare(got.best.last.Entry.Name) > 0) {
			found.source, got.best = source, found
		}
	}
	return got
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

// appliedInPart is appliedAt for a target that lagged.
func (r *run) appliedInPart(ctx context.Context, log *history.Log, zero history.Record) (*applied, error) {
	listing, err := log.Listing(ctx)
	if err != nil || listing.Removed(zero.Previous.Name) {
		return nil, cmp.Or(err, errExpired)
	}
	begin, err := log.Read(ctx, zero.Previous.Zero())
	if errors.Is(err, fs.ErrNotExist) {
		if _, err = log.Read(ctx, zero.Name); errors.Is(err, fs.ErrNotExist) {
			err = errEmpty
		}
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
		r.endApplied()
	}
	return err
}
