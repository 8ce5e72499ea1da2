package main

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/auditor"
	"zodbrepl/cmd/zodbrepl/internal/references"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/copies/audit"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/placement"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/restore/node"
	"zodbrepl/transport"
)

// survivors are the copies of a master's site, of which one is being pruned.
type survivors struct {
	db      site.Database // with the master's own repository
	targets site.Copies
	to      transport.Options
	// isAfterShipment: the prune follows a backup or a shipment.
	isAfterShipment bool

	pruned site.Address
	place  backend.Source
	longer []site.Address // the copies whose policy retains more
}

// survivorsOf returns the copies of a database, given its own repository, and the targets of the command.
func survivorsOf(ctx context.Context, db site.Database, own site.Address, targets []site.Address) survivors {
	db = db.Owner() // -r changes the policy of this prune, not those of the other copies
	db.Repository = own
	others, _ := db.Copies(ctx, site.Target|site.Remembered) // backup and check report the error
	others = others.Besides(targets...).Recall(ctx)
	return survivors{db: db, targets: append(db.CopiesAt(site.Target, targets...), others...)}
}

// addresses returns those of the repository and of the targets, in this order.
func (v survivors) addresses() []site.Address {
	return append([]site.Address{v.db.Repository}, v.targets.Addresses()...)
}

// otherNames is retention.Options.OtherNames. A drop counts if the pruned copy or the master's repository has it. A
// copy that does not answer adds no name; if it has one, the audit later restores that chain from there.
func (o *pruneOptions) otherNames(ctx context.Context, own repository.NameIDs) (names []repository.NamedMoment) {
	repo, ok := o.mastersRepository(ctx)
	if !ok {
		return nil
	}
	all := survivorsOf(ctx, o.DB, o.own, o.targets).addresses()
	if !slices.ContainsFunc(all, o.DB.Repository.LeadsTo) {
		return nil
	}

	ofMaster, _ := repository.ListNames(ctx, repo) // without its drops, more is kept
	isKnown := func(id string) bool {
		isFound := slices.ContainsFunc(names, func(m repository.NamedMoment) bool { return m.ID == id })
		return isFound || own.Has(id) || slices.Contains(ofMaster.Dropped, id)
	}
	for _, where := range slices.DeleteFunc(all, o.DB.Repository.LeadsTo) {
		o.askBriefly(ctx, where, func(ctx context.Context, place backend.Source) {
			names = append(names, repository.NamesBesides(ctx, place, isKnown)...)
		})
	}
	return names
}

// askBriefly lets ask read another copy for a limited time, if that copy can be opened.
func (o *pruneOptions) askBriefly(ctx context.Context, where site.Address, ask func(context.Context, backend.Source)) {
	ctx, cancel := clock.Within(ctx, app.ShortPatience)
	defer cancel()
	if place, err := o.OpenBriefly(ctx, where, nil, slog.New(slog.DiscardHandler)); err == nil {
		defer place.Close()
		ask(ctx, place)
	}
}

// veto is a retention.Veto.
func (v survivors) veto(ctx context.Context, goes func(string) bool, last history.Name) error {
	all := v.addresses()
	if !slices.ContainsFunc(all, v.pruned.LeadsTo) {
		return nil
	}
	s := auditor.OpenSite(v.db, backend.Dir(v.db.Repository.Local()), v.targets, v.to)
	defer s.Close()
	s.MayWrite = true
	var objections []error
	for i, c := range s.Copies {
		e := audit.Expiry{From: v.place, Goes: goes, Last: last, IsRetained: slices.ContainsFunc(v.longer, all[i].Is)}
		e.IsOfShipment = v.isAfterShipment
		if all[i].LeadsTo(v.pruned) {
			continue
		}
		if failure := probe(ctx, c, e); failure != nil {
			objections = append(objections, s.Await(ctx, c, e, failure))
		} else {
			objections = append(objections, s.Outlive(ctx, c, e))
		}
	}
	return errors.Join(objections...)
}

// probe returns why a copy does not answer soon. One that retains more is given all the time that it needs.
func probe(ctx context.Context, c audit.Copy, e audit.Expiry) error {
	if e.IsRetained {
		return nil
	}
	if c.Err != nil {
		return c.Err
	}
	limited, cancel := clock.Within(ctx, app.ShortPatience)
	defer cancel()
	_, err := dirlimit.ListIfAny(limited, c.Place, "pruned")
	if err != nil && limited.Err() != nil {
		return fault.New(fault.Unreachable, "").Because(context.Cause(limited))
	}
	return err
}

// veto returns the retention.Veto of the other copies. Only the master knows them, and may heal them.
func (o *pruneOptions) veto(place backend.Source, p retention.Options, log *slog.Logger) retention.Veto {
	return func(ctx context.Context, goes func(string) bool, last history.Name) (err error) {
		if _, ok := o.mastersRepository(ctx); !ok {
			return nil
		}
		db, isAfterShipment := o.DB, o.origin.Name != ""
		if !isAfterShipment { // another host may prune a target, and then by the same settings
			db.PrunesTargets = new(true)
		}
		v := survivorsOf(ctx, db, o.own, o.targets)
		v.pruned = o.DB.Repository
		v.place = place
		v.isAfterShipment = isAfterShipment

		withPolicy := v.targets.WithPolicy()
		if v.to, err = o.Connect(log); err == nil {
			err = app.CheckTargets(withPolicy.Addresses())
		}
		if err != nil {
			return err
		}
		for _, c := range append(v.db.CopiesAt(site.Own, v.db.Repository), withPolicy...) {
			if other, err := c.Keep(); err != nil || retainsMore(other, p.Keep) {
				v.longer = append(v.longer, c.Address)
			}
		}
		return errors.Join(references.Veto(ctx, o.DB, p.Keep, log), v.veto(ctx, goes, last))
	}
}

// mastersRepository returns the repository with the records of the site. ok is false on any host but the master.
func (o *pruneOptions) mastersRepository(ctx context.Context) (_ backend.Dir, ok bool) {
	repo := backend.Dir(o.own.Local())
	if repo == "" || o.own != o.origin && !audit.BacksUpInto(repo) {
		return "", false
	}
	if data := cmp.Or(o.DB.Configured.Data, o.DB.Owner().Configured.Data); data != "" {
		if st, _, _ := node.ReadState(ctx, data); st.Role == node.Standby {
			return "", false
		}
	}
	return repo, true
}

// siteRecords is the placement.Site of a prune. Only the master has such records.
type siteRecords struct {
	options *pruneOptions
	pruned  backend.Source
}

// OwedFrom implements placement.Site.
func (s siteRecords) OwedFrom(ctx context.Context) history.Name {
	repo, ok := s.options.mastersRepository(ctx)
	if !ok {
		return history.Name{}
	}
	return auditstate.Of{Repository: repo, Copy: s.pruned.String()}.OwedFrom(ctx, true)
}

// Expired implements placement.Site.
func (s siteRecords) Expired(ctx context.Context) []history.Range {
	repo, ok := s.options.mastersRepository(ctx)
	if !ok {
		return nil
	}
	return auditstate.Of{Repository: repo, Copy: s.pruned.String()}.Expired(ctx)
}

// Known implements placement.Site. The copy of another database has nothing in common with the master's copies.
func (s siteRecords) Known(ctx context.Context) placement.Known {
	repo, ok := s.options.mastersRepository(ctx)
	records := audit.Records{Of: auditstate.Of{Repository: repo, Copy: s.pruned.String()}}
	if ok {
		records.Others = hints.Targets(ctx, repo)
	}
	if !ok || records.Copy != repo.String() && !slices.Contains(records.Others, records.Copy) {
		return placement.Known{}
	}
	return records.Known(ctx)
}

// ownRepository returns this host's repository of the database that is pruned. Without a configuration, a directory
// target shows it. If it is unknown, it is the pruned copy itself.
func (o *pruneOptions) ownRepository() site.Address {
	if own := cmp.Or(o.origin, o.DB.Owner().Configured.Repository); own.Name != "" {
		return own
	}
	if k := o.DB.Known(app.ShortPatience); k.Shipper.Name != "" && !k.IsStandby {
		return k.Shipper
	}
	return o.DB.Repository
}

// notePruned tells this host's audit which chains a prune has removed from a copy. After a failure or a crash, the
// next audit learns that from the copy.
func (o *pruneOptions) notePruned(ctx context.Context, place backend.Source, res retention.Result) {
	var removed []repository.Stamp
	for _, c := range res.Chains {
		if c.Removed == c.Increments {
			removed = append(removed, c.Chain)
		}
	}
	repo := backend.Dir(o.own.Local())
	if res.DryRun || repo == "" {
		return
	}

	of := auditstate.Of{Repository: repo, Copy: place.String()}
	if len(removed) > 0 {
		_ = of.ForgetPruned(ctx, removed)
	}
	if o.origin.Name != "" {
		return
	}
	_ = of.RetryGap(ctx) // a person may have given up a gap, whose warning then ends with the next backup
	if len(removed) > 0 {
		o.noteGivenUp(ctx, of, place)
	}
}

// noteGivenUp copies the marks of a person's prune into the master's records. Those still count while the copy is
// away, and after it has lost its marks.
func (o *pruneOptions) noteGivenUp(ctx context.Context, of auditstate.Of, place backend.Source) {
	others := siteRecords{o, place}.Known(ctx).Chains
	if len(others) == 0 { // nothing could be sent back
		return
	}
	listing, err := repository.ReadLog(place).Listing(ctx)
	if err != nil {
		return
	}
	if givenUp, err := repository.GivenUpRanges(ctx, place, listing); err == nil {
		_ = of.NoteExpired(ctx, givenUp, others)
	}
}

// retainsMore reports whether a policy may select a recovery point that a prune by another one removes.
func retainsMore(k, than retention.Keep) bool {
	more := func(a, b int) bool { return b >= 0 && (a < 0 || a > b) }
	now := time.Now()
	return than != retention.Keep{} && (k.Within.Before(now).Before(than.Within.Before(now)) ||
		more(k.Last, than.Last) || more(k.Hourly, than.Hourly) || more(k.Daily, than.Daily) ||
		more(k.Weekly, than.Weekly) || more(k.Monthly, than.Monthly) || more(k.Yearly, than.Yearly))
}
