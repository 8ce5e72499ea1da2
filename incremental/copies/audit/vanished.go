package audit

import (
	"cmp"
	"context"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/nodename"
)

// findVanished compares the chains with those that the copy is known to have had, and notes how far they reach now.
// A chain that the policy of the copy would have removed has not vanished.
func (ex *examiner) findVanished(ctx context.Context, s *survey) error {
	away := ex.of.AwayDisks(ctx)
	hasLeft := func(a auditstate.Away) bool { return a.Head == s.Past.Head }
	if s.Past.Head.Compare(s.recorded.Name) < 0 && (slices.ContainsFunc(away, hasLeft) || ex.isUnseenDisk(ctx, s)) {
		s.recorded = s.Past.Head // the next shipment exchanges the records
		s.isOtherDisk = true
		return nil
	}

	known, unread := s.memos.Reaches(ctx)
	zeros, listing := map[int]history.Ref{}, s.Past.Listing
	all, _ := s.Repo.Log().Zeros(ctx, s.Past.Head) // the catalog has read them
	for _, e := range all {
		zeros[e.Epoch] = e.Ref()
	}
	var reaches []auditstate.Reach
	for _, was := range slices.Concat(known, s.inherited(ctx, known, ex.now)) {
		zero, hasZero := zeros[was.Last.Epoch]
		isOfOther := hasZero && (zero != cmp.Or(was.Zero, zero) || !s.Past.Timeline.Has(was.Last.Name))
		isThere := s.hasEntry(ctx, was.Last.Name)
		switch {
		case listing.Removed(was.Chain), listing.Removed(was.Last.Name):
		case was.Last.Compare(s.Past.Head.Name) > 0, len(s.problems) > 0 && (isThere || isOfOther || !hasZero):
			reaches = append(reaches, was) // mendLog or the next shipment comes first
		case isThere, isOfOther:
		default:
			reaches, s.vanished = append(reaches, was), append(s.vanished, was)
		}
	}
	hasGained := false
	for _, chain := range repository.ByChain(s.Past.Increments) {
		last, stamp := chain[len(chain)-1].Entry, chain[0].Stamp
		is := auditstate.Reach{Chain: last.Data.Chain, Last: last.Ref(), Zero: zeros[last.Epoch], Stamp: stamp}
		isKept := slices.ContainsFunc(reaches, func(was auditstate.Reach) bool { return was.Chain == is.Chain })
		isSound := !slices.Contains(s.troubled, stamp) && !isKilled(s.Repo, chain)
		if !isKept && isSound && s.size(is.Last.Path()) != absent {
			reaches = append(reaches, is)
			hasGained = hasGained || isUnknownAmong(known, is)
		}
	}

	// No disk gains an old chain, so this is another one. Its log has ended like that of the last, or is not known.
	isOtherDisk := hasGained && len(away) > 0
	var notMissed []auditstate.Reach
	if isOtherDisk {
		notMissed = slices.Clone(s.vanished)
	} else if len(s.problems) == 0 { // else a retained chain may need the vanished one
		notMissed = ex.expired(ctx, s.Catalog, s.vanished)
	}
	isNotMissed := func(was auditstate.Reach) bool { return slices.Contains(notMissed, was) }
	s.vanished = slices.DeleteFunc(s.vanished, isNotMissed)
	reaches = slices.DeleteFunc(reaches, isNotMissed)
	if len(notMissed) > 0 && !isOtherDisk && ex.Policies().OfShip == nil { // it would be sent them again
		ex.noteExpired(ctx, entriesOf(notMissed))
	}
	_ = s.memos.ReplaceReaches(ctx, known, reaches) // a full disk must not stop a prune; the known ones then stay

	if len(s.vanished) > 0 && ex.of.MissingMount(ctx) != "" { // they must not fill the disk below
		s.postponed = s.vanished
		s.vanished = nil
	}
	return unread
}

// isUnseenDisk reports whether a sound target, whose log has gone back, has left its path under another master.
func (ex *examiner) isUnseenDisk(ctx context.Context, s *survey) bool {
	if ex.IsOwn || len(s.problems) > 0 || backend.AbilitiesOf(ex.Place).Has(backend.StoresObjects) {
		return false
	}
	host, err := nodename.Get(ctx)
	own := repository.ReadLog(ex.Repository)
	return err == nil && own.HadOtherMaster(ctx, history.Printable(host), s.Past.Head.Epoch, s.recorded.Epoch-1)
}

func entriesOf(chains []auditstate.Reach) (all []history.Range) {
	for _, r := range chains {
		all = append(all, history.Range{First: r.Chain, Last: r.Last.Name})
	}
	return all
}

// isUnknownAmong reports whether a chain is none of the known ones, and older than one of them.
func isUnknownAmong(known []auditstate.Reach, is auditstate.Reach) bool {
	return !slices.ContainsFunc(known, func(was auditstate.Reach) bool { return was.Chain == is.Chain }) &&
		slices.ContainsFunc(known, func(was auditstate.Reach) bool { return was.Chain.Compare(is.Chain) > 0 })
}

// inherited returns the vanished chains of which only the copy's note tells, unless this run has given them up.
func (s *survey) inherited(ctx context.Context, known []auditstate.Reach, now time.Time) []auditstate.Reach {
	return slices.DeleteFunc(s.noted.Vanished(), func(was auditstate.Reach) bool {
		isGivenUp := func(h auditstate.Healing) bool { return h.Lost == string(was.Stamp) && h.At.Equal(now) }
		return slices.Contains(known, was) || slices.ContainsFunc(s.memos.Healings(ctx, now), isGivenUp)
	})
}
