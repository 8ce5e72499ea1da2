package retention

import (
	"context"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/copies/placement"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// holes are the entries that the pruned copy has never had, from its first chain on, with the facts by which package
// placement judges them. The zero value is for a copy without any.
type holes struct {
	entries []history.Range
	own     placement.Copy
	known   placement.Known
	expired []history.Range // see placement.Site
}

// findHoles asks site, which may be nil, only if there are any.
func findHoles(ctx context.Context, repo *repository.Repository, past *repository.Past, keep Keep,
	site placement.Site) (h holes, err error) {
	if keep == (Keep{}) || len(past.Increments) == 0 {
		return h, nil
	}
	oldest := placement.Chain{Full: past.Increments[0].Entry.Data.Chain}
	first := placement.Copy{Policy: keep.Retains, Chains: []placement.Chain{oldest}}
	first.GivenUp = past.Listing.Pruned
	if heal.IsLocal(repo.Source()) { // only a repository has skipped entries, and that is on this host
		if first.GivenUp, err = repository.GivenUpRanges(ctx, repo.Source(), past.Listing); err != nil {
			return h, err
		}
	}
	if site != nil {
		first.From = site.OwedFrom(ctx)
	}
	earlier := history.Range{Last: first.First()}
	earlier.Last.Number--
	h.entries = repository.RangesWithout(repository.RangesWithout(unlisted(past), earlier), first.GivenUp...)
	if len(h.entries) == 0 {
		return holes{}, nil
	}

	h.own = placement.Of(repo, past, keep.Retains)
	h.own.GivenUp = first.GivenUp
	h.own.From = first.From
	if site != nil {
		h.known = site.Known(ctx)
		h.expired = site.Expired(ctx)
	}
	return h, nil
}

// unlisted returns the entries of the timeline that a log does not have, or has marked. The numbers that a migration
// has left out are none.
func unlisted(past *repository.Past) (missing []history.Range) {
	add := func(first, next history.Name) {
		if first.Compare(next) < 0 && next.Number < history.FirstSparse {
			last := history.Name{Epoch: next.Epoch, Number: next.Number - 1}
			missing = append(missing, history.Range{First: first, Last: last})
		}
	}
	entries := past.Listing.Entries
	for _, end := range past.Timeline {
		wanted := history.Name{Epoch: end.Epoch, Number: 1}
		from, _ := slices.BinarySearchFunc(entries, wanted, history.Name.Compare)
		for i := from; i < len(entries) && entries[i].Compare(end.Name) <= 0; i++ {
			// A log that lagged has closed its epoch with the number of an entry that it never got.
			isClosing := i+1 < len(entries) && entries[i+1].Epoch > end.Epoch
			if !isClosing && !past.Listing.Removed(entries[i]) {
				add(wanted, entries[i])
				wanted = entries[i].Next()
			}
		}
		add(wanted, end.Next())
	}
	return missing
}

// incomplete returns the retained chains of which the copy has only the beginning.
func (h holes) incomplete(names []repository.NamedMoment) map[repository.Stamp]bool {
	chains := map[repository.Stamp]bool{}
	h.known.Names = names
	h.own.GivenUp = repository.JoinRanges(h.own.GivenUp, h.expired)
	for _, v := range placement.Decide(h.own, h.known) {
		chains[v.Stamp] = v.Presence == placement.Part && v.IsMissed()
	}
	return chains
}

// giveUp marks the expired chains that the copy has never had, so that no audit sends them. It follows the removals of
// p, and does nothing in a damaged copy, where a hole may be a loss. After a crash, the next prune marks the rest.
func (h holes) giveUp(ctx context.Context, p *prune, place backend.Place) error {
	isDamaged := len(p.orphans)+len(p.damagedEntries) > 0 || p.hidesIncrements ||
		slices.ContainsFunc(p.chains, func(c repository.Chain) bool { return len(c.Problems) > 0 })
	if p.DryRun || len(h.entries) == 0 || isDamaged || p.isFarAhead(p.chains[len(p.chains)-1].Stamp.Time()) {
		return nil
	}
	stays := map[repository.Stamp]bool{}
	for _, c := range p.res.Chains {
		stays[c.Chain] = c.Removed < c.Increments
	}

	h.known.Names = p.named
	for _, entries := range placement.Forgone(h.own, h.known, h.entries, stays) {
		if err := repository.GiveUp(ctx, p.repo, place, entries); err != nil {
			return fault.New(nil, "cannot record that the expired chains which %s does not have are given up", place).
				Because(err).Keeping("the other expired chains were removed")
		}
	}
	return nil
}
