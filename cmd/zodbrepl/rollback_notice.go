package main

import (
	"context"
	"slices"
	"sync"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/roster"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/rollback"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/nodename"
	"zodbrepl/transport"
)

// newNotice returns the notice of a rollback of the backup's Data.fs that begins now.
func (b *backup) newNotice(ctx context.Context) (rollback.Notice, error) {
	now := clock.Now(ctx)
	host, err := nodename.Get(ctx)
	last, _ := lastOf(ctx, b.Data) // it is later than now only after a wrong clock
	return rollback.Notice{Host: host, Announced: now.UTC(), Epoch: b.site.Promoted,
		Horizon: max(last, filestorage.TIDFromTime(now))}, err
}

// ownLog returns the log of the repository. The backup reports why it cannot be read.
func (b *backup) ownLog(ctx context.Context) history.Sight {
	return repository.ReadLog(b.base.Repository).Sight(ctx, history.Line{}, history.Hint{})
}

// announce stores a notice in the repository and the targets. It fails only for the repository: a target that is down
// must not prevent a recovery, and the shipment reports it.
func (b *backup) announce(ctx context.Context, n rollback.Notice) error {
	lineage := b.ownLog(ctx).Lineage
	if err := rollback.Announce(ctx, b.base.Repository, lineage, n); err != nil {
		return err
	}
	b.inEachTarget("cannot announce the rollback", func(p backend.Place) error {
		return rollback.Announce(ctx, p, lineage, n)
	})
	return ctx.Err()
}

// withdraw removes the notice, also after a signal. That in the repository goes last: it lets recover continue.
func (b *backup) withdraw(ctx context.Context) {
	const failed = "cannot remove the notice of the rollback; it lapses with the next backup"
	ctx = context.WithoutCancel(ctx)
	b.inEachTarget(failed, func(p backend.Place) error { return rollback.Withdraw(ctx, p) })
	if err := rollback.Withdraw(ctx, b.base.Repository); err != nil {
		b.base.Log.Warn(failed, "repository", b.base.Repository, "err", err)
	}
}

// standbyHosts returns the hosts of the standbys that report to the repository or to a target that can be read.
func (b *backup) standbyHosts(ctx context.Context) (hosts []string) {
	var mu sync.Mutex
	var all []repository.StandbyStatus
	read := func(p backend.Place) error {
		statuses, _, err := repository.ReadStandbyStatuses(ctx, p)
		mu.Lock()
		defer mu.Unlock()
		all = append(all, statuses...)
		return err
	}
	_ = read(b.base.Repository) // the backup has just used it
	b.inEachTarget("cannot list the standbys", read)

	log, head := repository.ReadLog(b.base.Repository), b.ownLog(ctx).Hint().Head
	facts := roster.Facts{Promotions: roster.Promotions(ctx, log, head, all), Reports: roster.ReportsOf(all...)}
	for _, s := range facts.Current(all) {
		if s.IsStandby() {
			hosts = append(hosts, s.Host)
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// inEachTarget calls do for all targets at once, with a short timeout, and logs each failure as information.
func (b *backup) inEachTarget(failed string, do func(backend.Place) error) {
	to := b.to
	to.Timeout = app.ShortPatience
	to.MayBegin = false

	var all sync.WaitGroup
	for _, where := range b.targets {
		all.Go(func() {
			place, err := transport.Open(where, to)
			if err == nil {
				defer place.Close()
				err = do(place)
			}
			if err != nil {
				b.base.Log.Info(failed, "target", transport.TargetName(where), "err", err)
			}
		})
	}
	all.Wait()
}
