package inplace

import (
	"context"
	"slices"
	"sync"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/roster"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/transport"
)

// ownLog returns the log of the repository. The backup reports why it cannot be read.
func (p *Recovery) ownLog(ctx context.Context) history.Sight {
	return repository.ReadLog(p.backup.Repository).Sight(ctx, history.Line{}, history.Hint{})
}

// standbyHosts returns the hosts of the standbys that report to the repository or to a target that can be read.
func (p *Recovery) standbyHosts(ctx context.Context) (hosts []string) {
	var mu sync.Mutex
	var all []repository.StandbyStatus
	read := func(place backend.Place) error {
		statuses, _, err := repository.ReadStandbyStatuses(ctx, place)
		mu.Lock()
		defer mu.Unlock()
		all = append(all, statuses...)
		return err
	}
	_ = read(p.backup.Repository) // the backup has just used it
	p.inEachTarget("cannot list the standbys", read)

	log, head := repository.ReadLog(p.backup.Repository), p.ownLog(ctx).Hint().Head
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
func (p *Recovery) inEachTarget(failed string, do func(backend.Place) error) {
	to := p.backup.Connect
	to.Timeout = app.ShortPatience
	to.MayBegin = false

	var all sync.WaitGroup
	for _, where := range site.Texts(p.backup.DB.Targets) {
		all.Go(func() {
			place, err := transport.Open(where, to)
			if err == nil {
				defer place.Close()
				err = do(place)
			}
			if err != nil {
				p.options.Log.Info(failed, "target", transport.TargetName(where), "err", err)
			}
		})
	}
	all.Wait()
}
