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
func (s *survey) findVanished(ctx context.Context, now time.Time) error {
	known, unread := s.memos.Reaches(ctx)
	zeros, listing := map[int]history.Ref{}, s.Past.Listing
	all, _ := s.Repo.Log().Zeros(ctx, s.Past.Head) // the catalog has read them
	for _, e := range all {
		zeros[e.Epoch] = e.Ref()
	}
	var reaches []auditstate.Reach
	for _, was := range slices.Concat(known, s.inherited(ctx, known, now)) {
		zero, hasZero := zeros[was.Last.Epoch]
		isOfOther := hasZero && (zero != cmp.Or(was.Zero, zero) || !s.Past.Timeline.Has(was.Last.Name))
		isThere := s.size(was.Last.Path()) != absent
		switch {
		case listing.Removed(was.Chain), listing.Removed(was.Last.Name):
		case was.Last.Compare(s.Past.Head.Name) > 0, len(s.problems) > 0 && (isThere || isOfOther || !hasZero):
			reaches = append(reaches, was) // mendLog or the next shipment comes first
		case isThere, isOfOther:
		default:
			reaches, s.vanished = append(reaches, was), append(s.vanished, was)
		}
	}
	for _, chain := range repository.ByChain(s.Past.Increments) {
		last, stamp := chain[len(chain)-1].Entry, chain[0].Stamp
		is := auditstate.Reach{Chain: last.Data.Chain, Last: last.Ref(), Zero: zeros[last.Epoch], Stamp: stamp}
		isKept := slices.ContainsFunc(reaches, func(was auditstate.Reach) bool { return was.Chain == is.Chain })
		if !isKept && !slices.Contains(s.troubled, stamp) && !s.isKilled(chain) && s.size(is.Last.Path()) != absent {
			reaches = append(reaches, is)
		}
	}
	_ = s.memos.ReplaceReaches(ctx, known, reaches) // a full disk must not stop a prune; the known ones then stay
	return unread
}

// inherited returns the vanished chains of which only the copy's note tells, unless this run has given them up.
func (s *survey) inherited(ctx context.Context, known []auditstate.Reach, now time.Time) []auditstate.Reach {
	return slices.DeleteFunc(s.noted.Vanished(), func(was auditstate.Reach) bool {
		isGivenUp := func(h auditstate.Healing) bool { return h.Lost == string(was.Stamp) && h.At.Equal(now) }
		return slices.Contains(known, was) || slices.ContainsFunc(s.memos.Healings(ctx, now), isGivenUp)
	})
}

// hasForgottenChains reports whether the copy is an emptied repository. Its records have gone with it, so any chain of
// a target may be one that it had.
func (r *run) hasForgottenChains(ctx context.Context) bool { return r.IsOwn && r.of.WasEmptied(ctx) }

// awaitsRefill is hasForgottenChains for a site with targets. Without any, no prune can add to the loss.
func (r *run) awaitsRefill(ctx context.Context) bool {
	return r.hasForgottenChains(ctx) && !r.isAlone()
}

// restoreChains puts back the entries of the vanished chains; the next survey misses their files. A chain that no copy
// has is recorded as lost before it is forgotten.
func (r *run) restoreChains(ctx context.Context, s *survey) {
	s.vanished = slices.DeleteFunc(s.vanished, func(was auditstate.Reach) bool {
		_, err := repository.ReadLog(r.Place).Read(ctx, was.Last.Name) // the listing may be old
		if errors.Is(err, fs.ErrNotExist) {
			err = r.restoreChain(ctx, was.Last, s)
		}
		if err == errNoCopy && len(s.problems) > 0 { // one of them may be this loss
			return true
		} else if err == errNoCopy {
			r.Log.Warn("backups have vanished, and no other copy has them", "repository", r.Place, "chain", was.Stamp,
				"next", findCause)
			_, err = r.of.AddHealing(ctx, auditstate.Healing{At: r.now, Lost: string(was.Stamp)}, r.now)
			if err == nil {
				err = r.of.ReplaceReaches(ctx, []auditstate.Reach{was}, nil)
			}
		}
		r.hinder(err)
		return err == nil
	})
}

// restoreChain writes the last entry last, so that the next turn continues after a crash.
func (r *run) restoreChain(ctx context.Context, last history.Ref, s *survey) (obstacle error) {
	zeros, err := s.Repo.Log().Zeros(ctx, s.Past.Head)
	if err != nil {
		return err
	}
	for _, c := range r.donors(false) {
		entries, err := []history.Record(nil), c.Err
		if err == nil {
			if _, err = c.Place.List(ctx, history.Dir); heal.IsLost(err) {
				err = fault.New(nil, "%s has no log; is it mounted?", c.Place)
			}
		}
		if err == nil {
			entries, err = missingEntries(ctx, c.Place, last, zeros, s.Past.Listing)
		}
		if err == nil && len(entries) > 0 {
			var later []history.Record
			later, err = s.laterDeltas(ctx, c.Place, last)
			entries = slices.Insert(entries, 1, later...)
		}
		if err != nil {
			if !heal.IsLost(err) && obstacle == nil {
				obstacle, r.formerHint = err, c.Hint
			}
			continue
		}
		for _, e := range slices.Backward(entries) {
			if err := r.healer(c.Place).AddEntry(ctx, e); err != nil {
				return err
			}
			r.restored(e.Name.Path())
		}
		return nil
	}
	return cmp.Or(obstacle, errNoCopy)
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
		if last = e.Ref(); s.size(next.Path()) == absent {
			later = append(later, e)
		}
	}
}

// missingEntries reads a chain in another copy, from its last entry back, and returns the entries that the listing
// lacks. If the chain is older than the zeros of the copy, the beginnings of the epochs between come last.
func missingEntries(ctx context.Context, src backend.Source, last history.Ref, zeros history.Zeros,
	listing history.Listing) (missing []history.Record, _ error) {
	log := repository.ReadLog(src)
	add := func(at history.Ref) (history.Record, error) {
		e, err := log.Read(ctx, at.Name)
		if err == nil && e.Ref() != at {
			err = fs.ErrNotExist
		}
		if _, has := slices.BinarySearchFunc(listing.Entries, at.Name, history.Name.Compare); err == nil && !has {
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
	if r.formerHint != "" {
		next = fault.Stepf("%s\nif that target is no longer used: rm %s", next, fault.Quote(r.formerHint))
	}
	return fault.New(fault.Gap, "backups of the chain %s have vanished, and were not restored: %s",
		s.vanished[0].Stamp, fault.Line(cmp.Or(r.obstacle, errors.New("the next turn tries")))).Remedy("%s", next)
}
