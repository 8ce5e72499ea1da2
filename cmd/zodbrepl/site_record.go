package main

import (
	"context"
	"log/slog"
	"sync"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/siterecord"
	"zodbrepl/transport"
)

// recorder keeps the site's record in the targets to which a command ships. Only a configured target gets one: a
// command line with paths knows no policy, and a copy for one occasion has no master.
type recorder struct {
	of   *app.Common // the options of that command
	repo backend.Dir
	to   transport.Options
	hint *sync.Mutex
}

func (b *backup) recorder() recorder {
	return recorder{&b.Common, b.base.Repository, b.to, new(sync.Mutex)}
}

func (r recorder) isFor(target site.Address) bool {
	return site.Settings{Targets: r.of.DB.Configured.Targets}.Has(target)
}

func (r recorder) keeper(target site.Address, place backend.Place, log *slog.Logger) siterecord.Keeper {
	policy := func() (siterecord.Policy, error) {
		configured, err := r.of.DB.Retention()
		if err != nil {
			return siterecord.Policy{}, err
		}
		keep, err := r.of.DB.CopyAt(site.Target, target).KeepBy(configured.Keep)
		// A backup by hand without --prune-targets must not change the policy of a site that has the setting.
		prunes := r.of.PruneTargets || configured.PrunesTargets
		return siterecord.Policy{Keep: keep, Prunes: prunes, TimeZone: configured.TimeZone}, err
	}
	return siterecord.Keeper{Repository: r.repo, Name: target.Name, Target: place, Policy: policy, Log: log,
		HintLock: r.hint}
}

// afterShipment updates the record in each target that has everything.
func (r recorder) afterShipment(ctx context.Context, shipped []transport.TargetResult) {
	var all sync.WaitGroup
	defer all.Wait()
	for _, target := range r.of.DB.Targets {
		if !r.isFor(target) || !hasEverything(target, shipped) {
			continue
		}
		all.Go(func() {
			if place, err := transport.Open(target.String(), r.to); err == nil { // the shipment has opened it
				defer place.Close()
				r.keeper(target, place, r.to.Log).AfterShipment(ctx)
			}
		})
	}
}

// shipFunc is the shipment of a live backup to one target.
type shipFunc = func(ctx context.Context, known bool) error

// keepLive updates the record in a target until stop is called. The live backup must ship with the returned function.
func (r recorder) keepLive(ctx context.Context, target site.Address, place backend.Place, ship shipFunc,
	log *slog.Logger) (_ shipFunc, stop func()) {
	if !r.isFor(target) {
		return ship, func() {}
	}
	shipped := make(chan struct{}, 1)
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { r.keeper(target, place, log).Run(ctx, shipped) })

	observed := func(ctx context.Context, known bool) error {
		if err := ship(ctx, known); err != nil {
			return err
		}
		select {
		case shipped <- struct{}{}:
		default:
		}
		return nil
	}
	return observed, func() {
		cancel()
		running.Wait()
	}
}
