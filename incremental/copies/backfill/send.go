package backfill

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/copies/reserve"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// sender sends one chain after the other.
type sender struct {
	Options
	log    *targetLog
	donors []*donor
	files  *copier
	blobs  blobSender
	prunes catalog.Overlap // of the target, since the plan

	isFresh   map[repository.Stamp]bool // the chains whose full backups this run has sent
	published []string
	unmarked  map[history.Name]bool // the chains whose marks this run has ended, under any of its plans
}

// item is an increment, or another entry within a chain, such as an offer. That has the zero Increment.
type item struct {
	repository.Increment
	entry history.Record // zero: repozo has made the increment
	blobs blobNeeds
}

// sendAll returns the chains that the target is still missing, and the failure that has ended the run.
func (s *sender) sendAll(ctx context.Context, chains []*chain) (unsent []Unsent, failure error) {
	for _, c := range chains {
		err := failure
		if err == nil && s.prunes.HasHappened(ctx) {
			return nil, errOutdated
		}
		if err == nil {
			err = s.send(ctx, c)
		}
		if err == errOutdated {
			return nil, err
		}
		if err == nil {
			continue
		}
		unsent = append(unsent, Unsent{c.full.Stamp, err})
		if !errors.Is(err, errUnsendable) || ctx.Err() != nil {
			failure = cmp.Or(ctx.Err(), err)
		}
	}
	return unsent, failure
}

// send copies what the target is missing of a chain, up to the first increment that no donor has intact.
func (s *sender) send(ctx context.Context, c *chain) error {
	if err := s.log.refusal(c); err != nil {
		return err
	}
	if err := firstOf(ctx, c.donors, func(d *donor) error { return backend.RequireUnsealed(d.place) }); err != nil {
		return err
	}
	for _, d := range c.donors {
		defer repository.NewLease(ctx, d.place, c.full).Release()
	}

	had, items, gap := s.itemsOf(ctx, c)
	if len(items) > 0 && c.full.Entry != nil {
		if err := s.log.checkFit(ctx, items[0].entry, items[len(items)-1].entry); err != nil {
			return err
		}
	}
	items, unlisted := s.withBlobs(ctx, c, items)
	if gap = cmp.Or(unlisted, gap); len(items) == 0 {
		return gap
	}
	if err := s.admit(ctx, items); err != nil {
		return err
	}
	if err := s.unmark(ctx, c, items); err != nil {
		return err
	}

	err := s.write(ctx, c, had, items)
	if err == nil || errors.Is(err, errUnsendable) {
		unsent := s.resendPruned(ctx, c, items)
		err = cmp.Or(err, unsent)
	}
	if err == nil && gap == nil && !s.OnlyGaps && s.log.missesUnlogged(c) {
		return unloggedEnd(c)
	}
	return cmp.Or(err, gap)
}

func unloggedEnd(c *chain) error { return unsuited(c, "its last deltas have no log entries") }

// itemsOf divides a chain into what the target has and what it gets. gap is why the chain cannot be sent to its end.
func (s *sender) itemsOf(ctx context.Context, c *chain) (had, missing []item, gap error) {
	if c.full.Entry == nil {
		for _, inc := range c.unlogged {
			if inc.End <= s.log.usable[c.full.Stamp] {
				had = append(had, item{Increment: inc})
			} else {
				missing = append(missing, item{Increment: inc})
			}
		}
		return had, missing, nil
	}

	entries, gap := readEntries(ctx, c, s.log)
	for _, e := range entries {
		inc, _ := repository.IncrementOf(e)
		switch {
		case e.Number == 0:
		case !c.isGivenUp && history.Listing{Pruned: s.log.stock.GivenUp}.Removed(e.Name):
			return had, missing, nil
		case e.Compare(s.log.ends[c.first]) <= 0:
			had = append(had, item{Increment: inc, entry: e})
		default:
			missing = append(missing, item{Increment: inc, entry: e})
		}
	}
	if len(missing) == 0 && gap == nil && s.log.missesUnlogged(c) {
		gap = unloggedEnd(c)
	}
	return had, missing, gap
}

// withBlobs finds the blobs that each item needs. After an error it returns the items before that one.
func (s *sender) withBlobs(ctx context.Context, c *chain, items []item) ([]item, error) {
	for i, it := range items {
		needs, err := s.blobs.needs(ctx, it.Increment, c.donors)
		if err != nil {
			return items[:i], err
		}
		items[i].blobs = needs
	}
	return items, nil
}

// blobDonors returns all donors, since other chains may share a blob. Those that have the chain are first.
func (s *sender) blobDonors(c *chain) []*donor {
	others := slices.DeleteFunc(slices.Clone(s.donors), func(d *donor) bool { return slices.Contains(c.donors, d) })
	return slices.Concat(c.donors, others)
}

// admit refuses items that would take the reserve of the target's disk.
func (s *sender) admit(ctx context.Context, items []item) error {
	disk := reserve.Copy(s.Target, s.Dir)
	data, blobs := reserve.Write{To: disk}, reserve.Write{To: disk.OfBlobs()}
	for _, it := range items {
		size := it.End - it.Start // at most, for a compressed file of repozo
		if it.Entry != nil {
			size = s.forms(it.Increment)[0].Size
		}
		data.Bytes += reserve.Stored(size)
		blobs.Bytes += it.blobs.bytes
	}
	return explainShortage(s.Space.Check(ctx, reserve.CanWait, data, blobs))
}

// forms returns the contents with which the target may get a data file, the best first. A patch is the best only on a
// base that this run has sent, and so has verified and locked.
func (s *sender) forms(inc repository.Increment) []heal.File {
	f, base := heal.DataOf(inc), baseOf(inc)
	switch {
	case base == "":
		return []heal.File{f}
	case !s.Patches || s.log.usable[base] < inc.Entry.Data.Patch.Boundary.Position:
		return []heal.File{f.Whole()}
	case s.isFresh[base]:
		return []heal.File{f.Patch(), f.Whole()}
	}
	return []heal.File{f.Whole(), f.Patch()}
}

// resendPruned sends the blobs of a chain again that a prune has removed before it could see the lists.
func (s *sender) resendPruned(ctx context.Context, c *chain, items []item) error {
	if !s.prunes.HasHappened(ctx) {
		return nil
	}
	s.blobs.there = newBlobIndex(s.Target)
	items, err := s.withBlobs(ctx, c, items)
	for _, it := range items {
		if err := s.blobs.send(ctx, it.blobs, s.blobDonors(c)); err != nil {
			return err
		}
	}
	return err
}
