package audit

import (
	"context"
	"slices"
	"time"

	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// The warnings among the healings of a copy end here. If a record cannot be removed, the next round tries again.

// endLosses ends the warnings of the lost chains that are back, or that the policy of the copy would have removed.
func (st *settler) endLosses(ctx context.Context, s *survey) {
	if s.Catalog == nil || s.isOtherDisk {
		return
	}
	var lost []auditstate.Reach
	for _, h := range st.of.Healings(ctx, st.now) {
		if was, ok := lostChain(h); ok {
			lost = append(lost, was)
		}
	}
	expired := st.expired(ctx, s.Catalog, lost)
	_ = st.of.EndHealings(ctx, func(h auditstate.Healing) bool {
		was, ok := lostChain(h)
		isBack := was.Last != history.Ref{} && s.hasEntry(ctx, was.Last.Name)
		return ok && (isBack || slices.Contains(expired, was))
	})
}

// lostChain returns the chain of which a healing reports the loss.
func lostChain(h auditstate.Healing) (was auditstate.Reach, ok bool) {
	was = h.LostReach
	was.Stamp = repository.Stamp(h.Lost)
	return was, h.Lost != ""
}

// endEmptied follows a round that has found the copy complete. The round that refills a copy does not end the warning,
// or no check might ever show the loss.
func (r *run) endEmptied(ctx context.Context) {
	h, ok := r.of.Emptied(ctx)
	isComplete := r.Failure == nil && !r.settler.hasPutOff() && h.MissingMount == ""
	if !ok || !isComplete || r.record.Round.Began.Sub(h.At).Abs() < oneIncident {
		return
	}
	if h.MayBeUnmounted && r.now.Sub(h.At).Abs() < auditstate.Window {
		return
	}
	if r.IsOwn && !h.IsRefilling && !h.IsNewDisk && !h.IsSetAside && !r.hasOutlived(ctx, h.At) {
		return
	}
	_ = r.of.EndHealings(ctx, func(was auditstate.Healing) bool { return was.WasEmpty && !was.At.After(h.At) })
}

// hasOutlived reports whether the repository has lost its backups so long ago that this is no longer reported: its
// policy would have removed the last of them, or the auditstate.Window has passed.
func (r *run) hasOutlived(ctx context.Context, loss time.Time) bool {
	if r.now.Sub(loss).Abs() >= auditstate.Window {
		return true
	}
	c, err := catalog.Open(ctx, r.Repository)
	if err != nil || len(c.Stored) == 0 {
		return false
	}
	refilled := min(repository.StampAt(loss), c.Stored[0].Stamp)
	last := auditstate.Reach{Stamp: repository.StampAt(refilled.Time().Add(-time.Second))}
	return len(r.expired(ctx, c, []auditstate.Reach{last})) > 0
}
