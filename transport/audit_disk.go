package transport

import (
	"context"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/diskspace"
)

// The path of a target may show another disk, or the directory below its mount point.

// mountFinder returns a function that finds the file system of a target, and asks the target at most once. A bucket
// has no file system.
func mountFinder(target backend.Place) func(context.Context) diskspace.Mount {
	var found *diskspace.Mount
	return func(ctx context.Context) diskspace.Mount {
		if found == nil {
			found = new(auditstate.MountOf(ctx, target))
		}
		return *found
	}
}

// noteWentBack is for a target whose log had reached s.sent, and now ends before that, with head. It is another disk,
// or has lost its end. A failure does not hold back the increments.
func (s *shipment) noteWentBack(ctx context.Context, head history.Ref) {
	of, left := s.audit.records(), s.sent
	s.sent = history.Ref{}
	s.audit.hasGoneBack = true
	if s.route().storesObjects() { // buckets take no turns
		s.audit.noteLostEnd(ctx, head, left)
		return
	}

	isKnown, err := of.Exchange(ctx, left, head)
	switch {
	case !isKnown && !s.isUnseenDisk(ctx, head):
		s.audit.noteLostEnd(ctx, head, left)
	case err != nil:
	case isKnown:
		s.Log.Info("a disk that was away is back", "target", s.where, "entry", head.Name)
		remember(ctx, s.Repository, s.Log, s.hint)
		err = of.Returned(ctx, head)
	default:
		s.Log.Info("the target is a disk that this host has not seen", "target", s.where, "entry", head.Name)
		err = of.MeetDisk(ctx)
		remember(ctx, s.Repository, s.Log, s.hint)
	}
	if err != nil && ctx.Err() == nil {
		s.Log.Warn("cannot record for the audit that the target may be another disk", "target", s.where, "err", err)
	}
}

// isUnseenDisk reports whether a target whose log has gone back to an unknown entry is another disk, and has lost
// nothing: it has left while another host was the master, or is another file system. One without a log is emptied.
func (s *shipment) isUnseenDisk(ctx context.Context, head history.Ref) bool {
	if head == (history.Ref{}) {
		return false
	}
	return tookOverSince(ctx, s, head.Epoch) || s.audit.mount(ctx).Replaces(s.hint.Disk.Mount)
}

// doubtOldRecords is for a target with a log. If another master has shipped there since this host did, the disk or the
// bucket may have been replaced meanwhile. Then the chains that this host has recorded prove no loss.
func (s *shipment) doubtOldRecords(ctx context.Context) {
	epoch := s.newestEpoch().Head.Epoch
	if s.sent == (history.Ref{}) || s.hint.ReachesChecked == epoch || !tookOverSince(ctx, s, s.sent.Epoch) {
		return
	}
	forgetStandbyWarnings(&s.hint)

	var err error
	if s.audit.wasReplaced(ctx, s.hint, s.sent) {
		err = s.audit.records().DoubtReaches(ctx)
	}
	if err == nil {
		s.hint.ReachesChecked = epoch
	} else if ctx.Err() == nil {
		s.Log.Warn("cannot record for the audit that the target has been replaced", "target", s.where, "err", err)
	}
}

// wasReplaced reports whether the target is known not to be the one whose log had reached sent: it has stored the
// first entry of that epoch at another time, or is another file system. A clone may have the same times.
func (a *auditNotes) wasReplaced(ctx context.Context, hint hints.Target, sent history.Ref) bool {
	if recorded := hint.EpochStored; recorded.Epoch == sent.Epoch && !recorded.At.IsZero() {
		if now := a.epochStored(ctx, sent); !now.IsZero() && !now.Equal(recorded.At) {
			return true
		}
	}
	return a.mount(ctx).Replaces(hint.Disk.Mount)
}

// epochStored returns when the target stored the first entry of an entry's epoch, or zero if it does not tell. No
// prune removes that entry, so the time changes only with the disk or the bucket.
func (a *auditNotes) epochStored(ctx context.Context, entry history.Ref) time.Time {
	facts, _ := a.route.target.Facts(ctx, entry.Zero().Path())
	return facts.Written
}

// tookOverSince reports whether the shipping host is the master, and another one has been the master in an
// epoch or after it.
func tookOverSince(ctx context.Context, s *shipment, epoch int) bool {
	newest := s.newestEpoch()
	return newest.Host == s.host && s.own.HadOtherMaster(ctx, s.host, epoch, newest.Head.Epoch-1)
}

// checkMount refuses a target whose mount is missing. It must precede each record of what the path shows. It costs no
// request unless the log of the target ends before sent, or cannot tell the target from the directory below it.
func (a *auditNotes) checkMount(ctx context.Context, hint hints.Target, sent history.Ref) error {
	if a.isMountChecked || hint.Log.Head.Compare(sent.Name) >= 0 && !hint.MayHaveTwin {
		return nil
	}
	a.isMountChecked = true
	return a.records().MustBeMounted(ctx, a.route.target)
}

// noteIdentity records what tells a target that has all entries from another one at its address. It asks another host
// only if the target has a new chain, has no such record, or its mount was in doubt.
func (a *auditNotes) noteIdentity(ctx context.Context, hint *hints.Target, hasNewChain bool) {
	isLocal := repository.DirectoryOf(a.route.target) != ""
	isDue := isLocal || hasNewChain || !hint.Disk.WasAsked || a.isMountChecked
	if isDue && !a.route.storesObjects() {
		hint.NoteMount(a.mount(ctx))
		_ = a.records().NoteMounted(ctx, a.mount(ctx)) // else the next shipment does
	}
	if head := hint.Log.Head; hasNewChain || a.hasGoneBack || hint.EpochStored.Epoch != head.Epoch {
		hint.EpochStored = hints.EpochStored{Epoch: head.Epoch, At: a.epochStored(ctx, head).UTC()}
	}
}
