package incremental

import (
	"cmp"
	"context"
	"errors"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/salvage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/scrub"
	"zodbrepl/internal/fault"
)

// plan is how the next increment is made.
type plan struct {
	comparison
	codec    codec.Codec
	now      time.Time
	prev     *repository.Increment // that it continues; nil for a full backup
	reason   string                // of a full backup
	unasked  bool                  // Data.fs was packed, or the chain is broken
	isDue    bool                  // a FullPolicy has asked for the full backup
	isBroken bool                  // the newest chain is, or may be
	oldFile  string                // the delta that saveOld has made before the full backup
}

// decide chooses between a delta and a full backup. It reads and changes nothing.
func (r *run) decide(seen observation, c comparison) plan {
	p := plan{comparison: c, codec: seen.codec, now: r.now, isBroken: seen.broken != "" || r.Full}
	last := seen.tip.last
	isCompared := c.likeness == continuity.Intact || c.likeness == continuity.Altered
	isCurable := c.isInherited() && isCompared && !c.keepsEarlier
	switch {
	case c.likeness == continuity.Altered && c.noDelta == "" && !isCurable:
		p.prev = last
	case r.Full:
		p.reason = "asked for"
	case last == nil:
		p.reason = "the repository has no increment of this history"
	case c.noDelta != "":
		p.reason = c.noDelta
		p.unasked = !seen.hasReturned
	case r.Replaced && (c.isInherited() || c.wasAltered):
		p.reason = "Data.fs was accepted as it is"
	case isCurable:
		p.reason = "the chain has damage, of which the good bytes are known"
	case r.isDue(seen.tip):
		p.reason, p.isDue = r.Due.Reason, true
	default:
		p.prev = last
	}
	return p
}

// isDue reports whether the full backup of Due is still to be made. One of an earlier epoch does not count: a target
// that does not have it can only continue with a new one.
func (r *run) isDue(at *tip) bool {
	return r.Due.Reason != "" && (!standsAlone(*at.last.Entry) || at.last.Entry.Epoch < at.head.Epoch)
}

// mustKeepHistory refuses a plan that would lose transactions. Before a full backup it saves what a pack has removed,
// and adds to the plan what is needed to keep damage out.
func (r *run) mustKeepHistory(ctx context.Context, seen observation, p plan) (plan, error) {
	at := seen.tip
	if at.last == nil {
		if at.isUnread {
			p.earlier = cmp.Or(r.dir.Hint.Magic.Chain, p.earlier)
		}
		switch {
		case r.Replaced:
		case p.wasAltered && p.likeness == continuity.Unlike:
			p.likeness, p.keepsEarlier = continuity.Altered, true
			p.report = scrub.Unlocated(r.live, r.Repository,
				errors.New("it differed from a backup that this repository cannot give"))
		case at.isUnread:
			r.recordUncompared(ctx, &p.comparison, errors.New("its newest entry cannot be read"))
		}
		return p, nil
	}
	if r.Replaced {
		left := repository.LeftJournals{Data: r.Data, Blobs: r.Blobs.Directory, Replaced: true, Log: r.Log}
		return p, left.Before(ctx, r.Repository, at.head.Name)
	}
	// A live backup may have copied more into a journal, of which this run makes an increment.
	newest, err := repository.LastInJournal(ctx, r.Repository, at.head.Name)
	if newest = max(newest, at.journal.LastJournalTID()); err != nil || p.prev != nil && newest == 0 {
		return p, err
	}
	if p.prev == nil {
		if seen.broken == "" {
			p.oldFile = r.saveOld(ctx, seen, p.source)
		}
		newest = max(newest, at.last.Entry.Data.LastTID)
	}
	switch p.comparison, err = r.mustContinue(ctx, seen, p, newest); {
	case err != nil || p.prev != nil:
	case p.likeness == continuity.Unlike:
		p.comparison, err = r.comparePacked(ctx, seen, p.comparison)
	case p.likeness == continuity.Presumed:
		var missing string
		if p.guard, missing, err = r.chain(ctx, seen); p.guard == nil && err == nil {
			r.recordUncompared(ctx, &p.comparison, errors.New(missing))
		}
	}
	return p, err
}

// mustContinue refuses a Data.fs that is missing a backed-up transaction up to newest, unless a pack explains it.
// Every standby would refuse what follows.
//
// The refusal is remembered, as a rollback by recover is: a pack that follows would seem to explain what is missing.
func (r *run) mustContinue(ctx context.Context, seen observation, p plan, newest filestorage.TID) (comparison, error) {
	at, c := seen.tip, p.comparison
	refused, _ := r.dir.Findings.Get(finding.LostTransactions)
	if refused.TID == 0 && continuity.WasRecoveredBefore(r.Data, at.head.Epoch, newest) {
		refused.TID = newest
	}
	k := continuity.Case{File: c.File, End: at.last.Boundary(), Repository: r.Repository, Jobs: r.Jobs, Log: r.Log,
		Moved: r.Moved}
	k.Newest.TID, k.Refused.TID, k.Bytes, k.Tried = newest, refused.TID, c.likeness, continuity.ProbeMark
	v, err := k.Decide(ctx)
	c.isPacked = v.Relation == continuity.Packed && seen.broken == ""
	switch {
	case err != nil:
	case v.Relation == continuity.RolledBack || v.Relation == continuity.Foreign:
		named := v
		if v.Relation == continuity.RolledBack && p.prev == nil {
			named.Lost = k.FirstLost(ctx, v.Lost)
		}
		err := named.Refusal(r.Data, r.Repository.String(), r.Blobs.Directory).Keeping("nothing was backed up")
		if !seen.server.Astray { // else the next step must not be to stop the server
			f := finding.New(finding.LostTransactions, finding.Recent, r.live, err)
			f.TID = v.Lost
			r.dir.Findings.Keep(ctx, r.Log, f)
		}
		return c, err
	case k.Unread != nil && !(fault.IsUnusable(k.Unread) && k.IsShared()):
		err = k.Unread
	case k.IsBroken && (v.Relation == continuity.Unknown || p.prev != nil && k.Newest.Is != continuity.Present):
		err = k.Damage
	case k.IsBroken: // what else it may have lost stays in the chains that a full backup retains
		c.keepsEarlier = true
	case k.Unread != nil: // damage in the repository must not keep a Data.fs of this database from being backed up
		c.isPartial = true
		r.Log.Warn("cannot determine whether Data.fs still has every backed-up transaction", "data", r.Data, "err",
			k.Unread)
	}
	return c, r.dir.Unreadable(c.File, err)
}

// changes are what an increment would add to the repository.
type changes struct {
	filestorage.Extent
	unstored blob.IDList // blobs of the chain that the repository does not have
}

func (c changes) isEmpty() bool { return c.End == c.Start && c.unstored.Len() == 0 }

// findChanges returns what is new in Data.fs, and the damage of its last transaction.
func (r *run) findChanges(ctx context.Context, p plan) (news changes, tail, err error) {
	start := int64(0)
	if p.prev != nil {
		start = p.prev.End
	}
	if news.Extent, err = salvage.Committed(ctx, p.File, max(start, filestorage.MagicSize)); err != nil {
		return news, nil, r.dir.Unreadable(p.File, err)
	}
	tail = r.recordTail(ctx, p.File, news.Extent)
	if news.Start = start; p.prev != nil {
		// Damage that it finds makes the run compare Data.fs with its backups, and come here again.
		news.unstored, err = r.blobs.FindUnstored(ctx, p.File, *p.prev, p.mayRepeat)
	}
	return news, tail, err
}
