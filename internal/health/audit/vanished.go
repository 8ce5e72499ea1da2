package audit

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/health/auditstate"
	"zodbrepl/internal/health/heal"
)

// findVanished compares the chains with those that the copy is known to have had, and notes how far they reach now.
// A chain that the policy of the copy would have removed has not vanished.
func (r *run) findVanished(ctx context.Context, s *survey) error {
	away := r.of.AwayDisks(ctx)
	hasLeft := func(a auditstate.Away) bool { return a.Head == s.Past.Head }
	if s.Past.Head.Compare(s.recorded.Name) < 0 && slices.ContainsFunc(away, hasLeft) {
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
	for _, was := range slices.Concat(known, s.inherited(ctx, known, r.now)) {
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
		if !isKept && !slices.Contains(s.troubled, stamp) && !s.isKilled(chain) && s.size(is.Last.Path()) != absent {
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
		notMissed = r.expired(ctx, s, s.vanished)
	}
	isNotMissed := func(was auditstate.Reach) bool { return slices.Contains(notMissed, was) }
	s.vanished = slices.DeleteFunc(s.vanished, isNotMissed)
	reaches = slices.DeleteFunc(reaches, isNotMissed)
	_ = s.memos.ReplaceReaches(ctx, known, reaches) // a full disk must not stop a prune; the known ones then stay

	if len(s.vanished) > 0 && r.of.MissingMount(ctx) != "" { // they must not fill the disk below
		s.postponed = s.vanished
		s.vanished = nil
	}
	return unread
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

// restoreChains puts back the entries of the vanished chains; the next survey misses their files. A chain that no copy
// has is recorded as lost before it is forgotten.
func (r *run) restoreChains(ctx context.Context, s *survey) {
	s.vanished = slices.DeleteFunc(s.vanished, func(was auditstate.Reach) bool {
		e, err := repository.ReadLog(r.Place).Read(ctx, was.Last.Name) // the listing may be old
		if errors.Is(err, fs.ErrNotExist) || err == nil && e.Kind == history.Closed {
			err = r.restoreChain(ctx, was, s)
		}
		if err == errNoCopy && len(s.problems) > 0 { // one of them may be this loss
			return true
		} else if err == errNoCopy {
			err = r.giveUp(ctx, was)
		}
		r.hinder(err)
		return err == nil
	})
}

// giveUp records that no copy has a vanished chain, and forgets the chain. A new disk has not lost it.
func (r *run) giveUp(ctx context.Context, was auditstate.Reach) error {
	emptied, wasEmptied := r.of.Emptied(ctx)
	if emptied.IsNewDisk {
		r.Log.Info("only the former disk has a chain", "repository", r.Place, "chain", was.Stamp)
		return r.of.ReplaceReaches(ctx, []auditstate.Reach{was}, nil)
	}

	loss := auditstate.Healing{At: r.now, Lost: string(was.Stamp), LostReach: was}
	loss.MayBeSealed = wasEmptied && slices.ContainsFunc(r.donors(false), Copy.isSealed)
	r.Log.Warn("backups have vanished, and "+loss.WhoHasLoss(), "repository", r.Place, "chain", was.Stamp,
		"next", findCause)
	if _, err := r.of.AddHealing(ctx, loss, r.now); err != nil {
		return err
	}
	return r.of.ReplaceReaches(ctx, []auditstate.Reach{was}, nil)
}

// restoreChain writes the last entry last, so that the next turn continues after a crash.
func (r *run) restoreChain(ctx context.Context, was auditstate.Reach, s *survey) (obstacle error) {
	zeros, err := s.Repo.Log().Zeros(ctx, s.Past.Head)
	if err != nil {
		return err
	}
	for _, c := range r.donors(false) {
		var entries []history.Record
		err := r.checkChainDonor(ctx, c, was)
		if err == nil {
			entries, err = s.missingEntries(ctx, c.Place, was.Last, zeros)
		}
		if err == nil && len(entries) > 0 {
			var later []history.Record
			later, err = s.laterDeltas(ctx, c.Place, was.Last)
			entries = slices.Insert(entries, 1, later...)
		}
		if err != nil {
			if !heal.IsLost(err) && obstacle == nil {
				obstacle, r.awaited = err, c
			}
			continue
		}
		for _, e := range slices.Backward(entries) {
			if err := s.putBack(ctx, r.healer(c.Place), e); err != nil {
				return err
			}
			r.restored(e.Name.Path())
		}
		return nil
	}
	return cmp.Or(obstacle, errNoCopy)
}

// checkChainDonor returns nil if the entries of a vanished chain may come from a donor, and fs.ErrNotExist if they
// must not. An emptied copy may be a new disk, and entries would make it miss files that it has never had. So it takes
// them only from a donor that can also give the data.
func (r *run) checkChainDonor(ctx context.Context, donor Copy, was auditstate.Reach) error {
	needsData := r.of.WasEmptied(ctx)
	if donor.Err != nil {
		return donor.Err
	}
	if needsData && donor.isSealed() {
		return fs.ErrNotExist
	}

	_, err := donor.Place.List(ctx, history.Dir)
	if heal.IsLost(err) {
		return fault.New(nil, "%s has no log; is it mounted?", donor.Place)
	}
	if err != nil || !needsData {
		return err
	}

	listing, err := repository.ReadLog(donor.Place).Listing(ctx)
	if err == nil && listing.Removed(was.Chain) {
		return fs.ErrNotExist
	}
	return err
}

// laterDeltas returns the missing entries with which another copy continues a chain. No round has seen them.
func (s *survey) laterDeltas(ctx context.Context, src backend.Source, last history.Ref) (later []history.Record,
	_ error) {
	for {
		next := last.Name.Next()
		if next.Compare(s.Past.Head.Name) >= 0 || !s.Past.Timeline.Has(next) || s.Past.Listing.Removed(next) {
			return later, nil
		}
		e, err := repository.ReadLog(src).Read(ctx, next)
		if heal.IsLost(err) || err == nil && (e.Kind != history.Delta || e.Previous == nil || *e.Previous != last) {
			return later, nil
		} else if err != nil {
			return nil, err
		}
		if last = e.Ref(); !s.hasEntry(ctx, next) {
			later = append(later, e)
		}
	}
}

// missingEntries reads a chain in another copy, from its last entry back, and returns the entries that this copy is
// missing. If the chain is older than the zeros of the copy, the beginnings of the epochs between come last.
func (s *survey) missingEntries(ctx context.Context, src backend.Source, last history.Ref,
	zeros history.Zeros) (missing []history.Record, _ error) {
	log := repository.ReadLog(src)
	add := func(at history.Ref) (history.Record, error) {
		e, err := log.Read(ctx, at.Name)
		if err == nil && e.Ref() != at {
			err = fs.ErrNotExist
		}
		_, isListed := slices.BinarySearchFunc(s.Past.Listing.Entries, at.Name, history.Name.Compare)
		if err == nil && (!isListed || !e.Kind.Closes() && s.isClosedAt(ctx, at.Name)) {
			missing = append(missing, e)
		}
		return e, err
	}
	e, err := add(last)
	for err == nil && e.Kind != history.Full && e.Previous != nil {
		e, err = add(*e.Previous)
	}
	if err != nil || len(zeros) == 0 || zeros[0].Epoch <= e.Epoch {
		return missing, err
	}
	if _, err := add(zeros[0].Ref()); err != nil {
		return nil, err
	}
	earlier, err := log.Zeros(ctx, zeros[0].Ref())
	if err == nil && !slices.ContainsFunc(earlier, func(z *history.Entry) bool { return z.Epoch == last.Epoch }) {
		err = fs.ErrNotExist
	}
	for _, z := range earlier {
		if err == nil && (z.Epoch == e.Epoch || z.Epoch > last.Epoch) {
			_, err = add(z.Ref())
		}
	}
	return missing, err
}

// unrestored returns why a vanished chain is neither back nor known to be lost, or nil.
func (r *run) unrestored(s *survey) error {
	if len(s.vanished) == 0 {
		return nil
	}
	next := fault.Stepf("correct that, then on the master: %s", fault.Run("ship"))
	if r.awaited.IsRemembered {
		next = fault.Stepf("%s\nif that target is no longer used: %s", next, fault.Run("retire", r.awaited.Place))
	}
	return fault.New(fault.Gap, "backups of the chain %s have vanished, and were not restored: %s",
		s.vanished[0].Stamp, fault.Line(cmp.Or(r.obstacle, errors.New("the next turn tries")))).Remedy("%s", next)
}
