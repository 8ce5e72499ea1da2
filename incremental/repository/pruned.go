package repository

import (
	"context"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// MarkPruned records in p, the place of r, that retention removes some entries.
func (r *Repository) MarkPruned(ctx context.Context, p backend.Place, entries history.Range) error {
	past, err := r.Past(ctx)
	if err != nil {
		return err
	}
	return p.Create(ctx, layout.PrunedDir+"/"+entries.String(), past.prunedMark(p))
}

// prunedMark returns the content of the marks in pruned/. In an encrypted target it is the lineage: whoever controls
// the store may have authentic marks of another history, whose entries have the same numbers.
func (p *Past) prunedMark(src backend.Source) []byte {
	if p.lineage == "" || !backend.AbilitiesOf(src).Has(backend.IsEncrypted) {
		return nil
	}
	return []byte(p.lineage + "\n")
}

// checkPruned verifies the marks in pruned/ of an encrypted target.
func (r *Repository) checkPruned(ctx context.Context, p *Past) error {
	want := p.prunedMark(r.src)
	if want == nil || len(p.Listing.Pruned) == 0 {
		return nil
	}
	marks, err := logPlace{Source: r.src}.pruned(ctx) // the listing has joined them
	if err != nil {
		return err
	}
	for _, joined := range p.Listing.Pruned {
		next := joined.First
		for _, m := range marks {
			if m.Has(next) {
				next = m.Last.Next()
			}
		}
		if joined.Has(next) { // what is used must be what is verified
			return fault.New(fault.Busy, "%s changed while it was read", backend.PathOf(r.src, layout.PrunedDir)).
				Remedy("run the command again")
		}
	}
	check := func(ctx context.Context, entries history.Range) error {
		name := layout.PrunedDir + "/" + entries.String()
		got, err := backend.ReadSmall(ctx, r.src, name, backend.MaxCreate)
		if err == nil && !slices.Equal(got, want) {
			return fault.New(fault.Corrupt, "%s belongs to another history", backend.PathOf(r.src, name)).
				Remedy("find out who wrote the file, then remove it")
		}
		return err
	}
	for _, err := range streams.Ahead(ctx, slices.Values(marks), nameJobs, check) {
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}
