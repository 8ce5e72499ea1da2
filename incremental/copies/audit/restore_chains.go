package audit

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// restoreChains puts back the entries of the vanished chains; the next survey misses their files. A chain that no copy
// has is recorded as lost before it is forgotten.
func (r *restorer) restoreChains(ctx context.Context, s *survey) {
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
func (r *restorer) giveUp(ctx context.Context, was auditstate.Reach) error {
	if emptied, _ := r.of.Emptied(ctx); emptied.IsNewDisk {
		r.Log.Info("only the former disk has a chain", "repository", r.Place, "chain", was.Stamp)
		return r.of.ReplaceReaches(ctx, []auditstate.Reach{was}, nil)
	}

	loss := auditstate.Healing{At: r.now, Lost: string(was.Stamp), LostReach: was}
	loss.MayBeSealed = r.mayBeOtherDisk(ctx) && slices.ContainsFunc(r.donors(false), Copy.isSealed)
	r.Log.Warn("backups have vanished, and "+loss.WhoHasLoss(), "repository", r.Place, "chain", was.Stamp,
		"next", findCause)
	if _, err := r.of.AddHealing(ctx, loss, r.now); err != nil {
		return err
	}
	return r.of.ReplaceReaches(ctx, []auditstate.Reach{was}, nil)
}

// restoreChain writes the last entry last, so that the next turn continues after a crash.
func (r *restorer) restoreChain(ctx context.Context, was auditstate.Reach, s *survey) (obstacle error) {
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

// mayBeOtherDisk reports whether the records may be those of a disk that was at the path of the copy before.
func (r *restorer) mayBeOtherDisk(ctx context.Context) bool {
	return r.of.WasEmptied(ctx) || len(r.of.AwayDisks(ctx)) > 0
}

// checkChainDonor returns nil if the entries of a vanished chain may come from a donor, and fs.ErrNotExist if they
// must not. Entries would make another disk miss files that it has never had. So a copy that may be one takes
// them only from a donor that can also give the data.
func (r *restorer) checkChainDonor(ctx context.Context, donor Copy, was auditstate.Reach) error {
	needsData := r.mayBeOtherDisk(ctx)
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
func (r *restorer) unrestored(s *survey) error {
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
