package prune

import (
	"context"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/audit"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/placement"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
)

// siteRecords is the placement.Site of a prune. Only the master has such records.
type siteRecords struct{ *pruner }

// OwedFrom implements placement.Site.
func (s siteRecords) OwedFrom(ctx context.Context) history.Name {
	repo, ok := s.mastersRepository(ctx)
	if !ok {
		return history.Name{}
	}
	return auditstate.Of{Repository: repo, Copy: s.place.String()}.OwedFrom(ctx, true)
}

// Expired implements placement.Site.
func (s siteRecords) Expired(ctx context.Context) []history.Range {
	repo, ok := s.mastersRepository(ctx)
	if !ok {
		return nil
	}
	return auditstate.Of{Repository: repo, Copy: s.place.String()}.Expired(ctx)
}

// Known implements placement.Site. The copy of another database has nothing in common with the master's copies.
func (s siteRecords) Known(ctx context.Context) placement.Known {
	repo, ok := s.mastersRepository(ctx)
	records := audit.Records{Of: auditstate.Of{Repository: repo, Copy: s.place.String()}}
	if ok {
		records.Others = hints.Targets(ctx, repo)
	}
	if !ok || records.Copy != repo.String() && !slices.Contains(records.Others, records.Copy) {
		return placement.Known{}
	}
	return records.Known(ctx)
}

// notePruned tells this host's audit which chains a prune has removed from a copy. After a failure or a crash, the
// next audit learns that from the copy.
func (p *pruner) notePruned(ctx context.Context, res retention.Result) {
	var removed []repository.Stamp
	for _, c := range res.Chains {
		if c.Removed == c.Increments {
			removed = append(removed, c.Chain)
		}
	}
	repo := backend.Dir(p.own.Local())
	if res.DryRun || repo == "" {
		return
	}

	of := auditstate.Of{Repository: repo, Copy: p.place.String()}
	if len(removed) > 0 {
		_ = of.ForgetPruned(ctx, removed)
	}
	if p.isDaily() {
		return
	}
	_ = of.RetryGap(ctx) // a person may have given up a gap, whose warning then ends with the next backup
	if len(removed) > 0 {
		p.noteGivenUp(ctx, of)
	}
}

// noteGivenUp copies the marks of a person's prune into the master's records. Those still count while the copy is
// away, and after it has lost its marks.
func (p *pruner) noteGivenUp(ctx context.Context, of auditstate.Of) {
	others := siteRecords{p}.Known(ctx).Chains
	if len(others) == 0 { // nothing could be sent back
		return
	}
	listing, err := repository.ReadLog(p.place).Listing(ctx)
	if err != nil {
		return
	}
	if givenUp, err := repository.GivenUpRanges(ctx, p.place, listing); err == nil {
		_ = of.NoteExpired(ctx, givenUp, others)
	}
}
