package main

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/auditor"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/backfill"
	"zodbrepl/incremental/copies/placement"
	"zodbrepl/incremental/copies/reserve"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/transport"
)

// olderChains is the part of ship --all that concerns the chains before the newest. A new target that takes all chains
// of the repository gets them with its shipment, in their order. All others follow the shipment.
type olderChains struct {
	*shipOptions
	out  *ui.Console
	repo backend.Dir
	to   transport.Options
}

// policyOf returns what a target retains.
func (o olderChains) policyOf(target site.Address) placement.Policy {
	return o.DB.CopyAt(site.Target, target).Policies().OfShip
}

// fillGaps sends each copy the chains that the audit finds it to miss. With --all it tries every known gap, also that
// of the repository, with the key of the command line.
func (o olderChains) fillGaps(ctx context.Context, a *auditor.Runner) {
	if !o.all {
		a.Fill(ctx)
		return
	}
	open := o.openDonors
	if o.DB.Configured.Repository.Name == "" {
		if !slices.ContainsFunc(o.DB.Targets, func(t site.Address) bool { return o.DB.AsSource(t) != t }) {
			a.FillFrom(ctx, nil) // the audit opens the targets with the key of the command line
			return
		}
		open = o.openTypedDonors
	}

	var opened []backend.Place
	a.FillFrom(ctx, func(where site.Address) []backend.Place {
		donors := open(ctx, cmp.Or(where, o.DB.Repository))
		opened = append(opened, donors...)
		return donors
	})
	for _, d := range opened {
		d.Close()
	}
}

func (o olderChains) space() *reserve.Guard {
	s := o.DB.Reserve()
	s.Newest = o.repo
	return s.Guard()
}

// areSkipped is a transport.ShipOptions.SkipsOlder. It is true unless the target retains all chains, and they fit.
func (o olderChains) areSkipped(ctx context.Context, where string, place backend.Place) bool {
	target := o.DB.Targets[slices.Index(site.Texts(o.DB.Targets), where)]
	size, hasOlder, err := missingHistory(ctx, o.repo, place)
	if err != nil || !hasOlder {
		return false // the shipment reports a copy that cannot be read
	}
	if all, err := backfill.RetainsAll(ctx, o.repo, o.policyOf(target)); err == nil && !all {
		return true
	}
	write := reserve.Write{To: reserve.Copy(place, target.Dir), Bytes: size}
	return o.space().Check(ctx, reserve.CanWait, write) != nil
}

// send fills each target whose shipment has succeeded, and adds to its result.
func (o olderChains) send(ctx context.Context, results []transport.TargetResult) error {
	var errs []error
	for i, target := range o.DB.Targets {
		if results[i].Error != "" || ctx.Err() != nil {
			continue
		}
		if err := o.sendTo(ctx, target, &results[i]); err != nil {
			errs = append(errs, fault.New(nil, "ship to %s", target).Because(err).
				Keeping("the target has the newest chain, and nothing was removed"))
		}
	}
	return errors.Join(append(errs, ctx.Err())...)
}

func (o olderChains) sendTo(ctx context.Context, target site.Address, r *transport.TargetResult) error {
	place, err := transport.Open(target.String(), o.to)
	if err != nil {
		return err
	}
	defer place.Close()
	donors := o.openDonors(ctx, target)
	for _, d := range donors {
		defer d.Close()
	}

	progress, done := o.progress()
	res, err := backfill.Run(ctx, backfill.Options{Target: place, Dir: target.Dir, Donors: donors, Repository: o.repo,
		Retains: o.policyOf(target), Patches: transport.WantsPatches(target.String(), o.patches), Space: o.space(),
		GivenUpToo: o.deleted, Progress: progress, Log: o.out.Logger()})
	done()

	r.Increments = append(r.Increments, res.Increments...)
	r.Sent += res.Sent
	r.Resumed += res.Resumed
	r.BlobBytes += res.BlobBytes
	for _, u := range res.Unsent {
		r.Unsent = append(r.Unsent, string(u.Chain))
	}
	slices.Sort(r.Unsent)
	for _, chain := range res.GivenUp {
		r.GivenUp = append(r.GivenUp, string(chain))
	}
	for _, unread := range res.Unread {
		o.warnOfUnread(target, unread.Err)
	}
	if len(res.Unsent) > 0 { // they include a failure of the target
		return o.reportUnsent(target, res.Unsent)
	}
	return err
}

// progress returns a bar to which the parts of an upload may report at the same time.
func (o olderChains) progress() (_ backend.Progress, done func()) {
	report, done := o.out.Progress("older chain")
	if report == nil {
		return nil, done
	}
	var mu sync.Mutex
	return func(n, total int64) {
		mu.Lock()
		defer mu.Unlock()
		report(n, total)
	}, done
}

func (o olderChains) warnOfUnread(target site.Address, err error) {
	o.out.Logger().Warn("a copy cannot be read, so the target may still be missing older chains", "target", target,
		"err", err, "next", fault.Next(err))
}

// openDonors opens the copies besides one: the repository, and with a configuration the others of the site.
func (o olderChains) openDonors(ctx context.Context, target site.Address) []backend.Place {
	var donors []backend.Place
	if !target.Is(o.DB.Repository) {
		donors = append(donors, o.repo)
	}
	if o.DB.Configured.Repository.Name == "" {
		return donors
	}
	for _, where := range o.DB.Fallbacks(ctx, app.ShortPatience).Addresses() {
		// The directory that a master would follow as a standby need not exist yet.
		isOptional := where.Dir != "" && !slices.ContainsFunc(o.DB.Configured.Targets, where.Is)
		if where.LeadsTo(target) || isOptional && !app.IsPresent(where.Dir) {
			continue
		}
		if place, err := o.openDonor(ctx, where, o.DB.AsConfigured(where)); err != nil {
			o.warnOfUnread(target, err)
		} else {
			donors = append(donors, place)
		}
	}
	return donors
}

// openTypedDonors opens the copies of the command line besides one. The option key replaces the key in a URL.
func (o olderChains) openTypedDonors(ctx context.Context, target site.Address) []backend.Place {
	donors := o.openDonors(ctx, target)
	for _, where := range o.DB.Targets {
		if where.LeadsTo(target) {
			continue
		}
		if place, err := o.openDonor(ctx, o.DB.AsSource(where), where); err != nil {
			o.warnOfUnread(target, err)
		} else {
			donors = append(donors, place)
		}
	}
	return donors
}

// openDonor opens a copy with the key of the command line, or else as it is configured: it may have another key pair.
func (o olderChains) openDonor(ctx context.Context, where, configured site.Address) (backend.Place, error) {
	to := o.to
	to.MayBegin = true // a new target has no chains
	if configured.Key != "" && configured.Key != where.Key {
		place, err := transport.Open(where.String(), to)
		if err != nil {
			return nil, err
		}
		if _, err := place.List(ctx, history.Dir); err == nil {
			return place, nil
		}
		place.Close()
	}
	return transport.Open(configured.String(), to)
}

// reportUnsent names the chains that were not sent, once for each cause. It returns the faults, and warns of the rest.
func (o olderChains) reportUnsent(target site.Address, unsent []backfill.Unsent) (faults error) {
	chains := map[string][]string{}
	for _, u := range slices.Backward(unsent) {
		chains[u.Err.Error()] = append(chains[u.Err.Error()], string(u.Chain))
	}
	for _, u := range unsent {
		stamps := chains[u.Err.Error()]
		if stamps[0] != string(u.Chain) {
			continue
		}
		err := fault.New(nil, "cannot send %s (%s)", fault.Count(len(stamps), "older chain"),
			strings.Join(stamps, ", ")).Because(u.Err)
		switch {
		case errors.Is(err, backend.ErrSealed):
			err = err.Remedy("run the command again with --key and the path of recovery.key")
		case fault.Next(err) == "" && fault.IsDamage(err):
			err = err.Remedy("if another directory has that chain intact, ship from there with -r and --all")
		}
		if u.IsFault() {
			faults = errors.Join(faults, err)
		} else {
			o.out.Logger().Warn("older chains were not sent", "target", target, "err", err, "next", fault.Next(err))
		}
	}
	return faults
}

// missingHistory returns about how many bytes all chains of a repository add to a target without a log, and whether
// there is more than one chain.
func missingHistory(ctx context.Context, repo backend.Dir, target backend.Source) (size int64, hasOlder bool,
	_ error) {
	own, err := repository.Sizes(ctx, repo)
	if err != nil {
		return 0, false, err
	}
	there, err := repository.Sizes(ctx, target) // an interrupted run has sent chains of repozo
	if err != nil {
		return 0, false, err
	}
	logged, err := repository.SizeOf(ctx, repo)
	if err != nil {
		return 0, false, err
	}

	fulls := 0
	for name, bytes := range own {
		f, isData := repository.ParseFileName(name)
		if isData && f.Kind == history.Full {
			fulls++
		}
		if isData {
			logged -= bytes
			size += reserve.Stored(bytes) - reserve.Stored(there[name])
		}
	}
	return size + max(logged, 0), fulls > 1, nil // what is left of logged is the blobs
}
