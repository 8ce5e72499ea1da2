package prune

import (
	"context"
	"log/slog"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/damagereport"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/transport"
)

// otherNames is retention.Options.OtherNames. A drop counts if the pruned copy or the master's repository has it. An
// unresponsive copy adds no name; if it has one, the audit later restores that chain from there.
func (p *pruner) otherNames(ctx context.Context, own repository.NameIDs) (names []repository.NamedMoment) {
	repo, ok := p.mastersRepository(ctx)
	if !ok {
		return nil
	}
	all := survivorsOf(ctx, p.DB, p.own, p.Daily.Targets).addresses()
	if !slices.ContainsFunc(all, p.DB.Repository.LeadsTo) {
		return nil
	}

	ofMaster, _ := repository.ListNames(ctx, repo) // without its drops, more is kept
	isKnown := func(id string) bool {
		isFound := slices.ContainsFunc(names, func(m repository.NamedMoment) bool { return m.ID == id })
		return isFound || own.Has(id) || slices.Contains(ofMaster.Dropped, id)
	}
	for _, where := range slices.DeleteFunc(all, p.DB.Repository.LeadsTo) {
		p.askBriefly(ctx, where, func(ctx context.Context, place backend.Source) {
			names = append(names, repository.NamesBesides(ctx, place, isKnown)...)
		})
	}
	return names
}

// damageInTargets returns the damage that the targets know of. For an unresponsive one, the record of the
// last shipment decides, so that an outage does not fill the disk.
func (p *pruner) damageInTargets(ctx context.Context) (found []finding.Finding) {
	targets := p.Daily.Targets
	if configured, err := p.DB.Copies(ctx, site.Target); err == nil && len(targets) == 0 {
		targets = configured.Addresses()
	}
	for _, where := range targets {
		p.askBriefly(ctx, where, func(ctx context.Context, place backend.Source) {
			found = append(found, damagereport.Ask(ctx, place)...)
		})
	}
	return found
}

// askBriefly lets ask read another copy for a limited time, if that copy can be opened.
func (p *pruner) askBriefly(ctx context.Context, where site.Address, ask func(context.Context, backend.Source)) {
	ctx, cancel := clock.Within(ctx, app.ShortPatience)
	defer cancel()
	to := p.Connect
	to.Timeout = app.ShortPatience
	to.Log = slog.New(slog.DiscardHandler)
	if place, err := transport.Open(where.String(), to); err == nil {
		defer place.Close()
		ask(ctx, place)
	}
}
