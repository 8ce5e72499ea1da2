package siterecord

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/nodename"
)

const (
	// checkEvery is how often a live backup checks whether its settings have changed, and retries a failure.
	checkEvery = 20 * time.Second
	// compareEvery is how often a master reads the record, which the target may have lost.
	compareEvery = 5 * time.Minute
)

// Keeper writes the record of one target on the master. A failure to write it fails no backup.
type Keeper struct {
	Repository backend.Dir
	Name       string        // of the target, the same for every spelling
	Target     backend.Place // it is not used unless the record is due
	Policy     func() (Policy, error)
	Log        *slog.Logger
	HintLock   *sync.Mutex // the same for all targets of a command, because their keepers share a hint
}

// AfterShipment updates the record. The target must have everything.
func (k Keeper) AfterShipment(ctx context.Context) {
	k.renew(ctx, lastWritten(ctx, k.Repository, k.Name), occasion{isShipped: true})
}

// Run keeps the record up to date for a live backup until ctx ends. shipped receives a value after each shipment that
// has succeeded.
func (k Keeper) Run(ctx context.Context, shipped <-chan struct{}) {
	tick := time.NewTicker(checkEvery)
	defer tick.Stop()
	var last record
	for {
		o := occasion{isLive: true}
		select {
		case <-ctx.Done():
			return
		case <-shipped:
			o.isShipped = true
		case <-tick.C:
		}
		last = k.renew(ctx, last, o)
	}
}

// occasion is why a record is renewed.
type occasion struct {
	isLive    bool
	isShipped bool // the target has just accepted this master's history
}

// renew compares the record with the settings, unless the last one is recent and has them. It returns the one that is
// the last now.
func (k Keeper) renew(ctx context.Context, last record, o occasion) record {
	now := clock.Now(ctx)
	policy, err := k.Policy()
	if err != nil { // an invalid configuration changes no policy
		if last.Format == 0 {
			return last
		}
		policy = Policy{Prunes: last.Prunes, TimeZone: last.TimeZone}
		policy.Keep, _ = last.Keep.parse()
	}
	next := record{Format: format, Seen: now.UTC().Truncate(time.Second), settings: policy.stored()}
	isSame := !last.IsLive && next.TimeZone == last.TimeZone && next.hasSameRetention(last.settings)
	if isSame && next.Seen.Sub(last.Seen).Abs() < compareEvery {
		return last
	}

	next, isStored, err := k.write(ctx, next, o)
	switch {
	case ctx.Err() != nil:
	case isStored:
		k.remember(ctx, func(h *hints.Prune) {
			h.SiteRecords[k.Name] = string(next.encode())
			h.Warnings.IsNewReason(k.topic(), "")
		})
		return next
	case err != nil && o.isShipped && !errors.Is(err, fault.Unreachable):
		k.remember(ctx, func(h *hints.Prune) {
			h.WarnOf(k.Log, k.topic(), err, "cannot record the retention policy in the target", "target", k.Target)
		})
	case err != nil: // the shipments report an outage
		k.Log.Debug("cannot renew the site's record; retrying", "target", k.Target, "err", err)
	}
	return last
}

func (k Keeper) topic() string { return "unrecorded in " + k.Name }

// write completes a record, and stores it if this host is the target's master, and the target has another one.
func (k Keeper) write(ctx context.Context, next record, o occasion) (_ record, isStored bool, err error) {
	host, err := nodename.Get(ctx)
	if err != nil {
		return next, false, err
	}
	next.master, err = masterOf(ctx, k.Repository)
	if err != nil || next.Host != history.Printable(host) { // a standby may pass a repository on
		return next, false, err
	}
	old, _, err := read(ctx, k.Target)
	if err != nil {
		return next, false, err
	}

	switch {
	case old.Lineage == next.Lineage && old.Epoch > next.Epoch:
		return next, false, nil
	case !o.isShipped && old.master != next.master:
		return next, false, nil
	case !o.isLive && old.master == next.master:
		if isLive, _ := repository.IsLive(k.Repository); isLive { // this command runs beside it
			return next, false, nil
		}
	}
	next.Inherited = old.inheritedBy(next.master, next.settings)
	if next.saysTheSame(old) {
		return next, true, nil
	}
	err = backend.WriteFile(ctx, k.Target, fileName, next.encode())
	return next, err == nil, err
}

// masterOf returns who has written the newest entry of a local repository.
func masterOf(ctx context.Context, repo backend.Dir) (master, error) {
	sight := repository.ReadLog(repo).Sight(ctx, history.Line{}, hints.ReadOwn(ctx, repo).Log)
	return masterIn(sight), sight.Err
}

func masterIn(s history.Sight) master {
	if len(s.Epochs) == 0 {
		return master{}
	}
	newest := s.Epochs[len(s.Epochs)-1]
	return master{Lineage: s.Lineage, Epoch: newest.Head.Epoch, Host: newest.Host}
}

func (k Keeper) remember(ctx context.Context, change func(*hints.Prune)) {
	k.HintLock.Lock()
	defer k.HintLock.Unlock()
	h := hints.ReadPrune(ctx, k.Repository)
	change(&h)
	_ = h.Write(ctx, k.Repository) // without it, the next run reads the record again
}

func lastWritten(ctx context.Context, repo backend.Dir, name string) record {
	r, _ := decode([]byte(hints.ReadPrune(ctx, repo).SiteRecords[name]))
	return r
}

// Extend returns the policy by which the master of a repository may prune a target unattended: its own, and the longer
// rules that it has inherited. It reads the target, so it does not depend on a Keeper's progress.
func Extend(ctx context.Context, repo backend.Dir, target backend.Source, own retention.Keep) (retention.Keep, error) {
	old, ok, err := read(ctx, target)
	if err != nil || !ok {
		return own, err
	}
	m, err := masterOf(ctx, repo)
	if err != nil {
		return own, err
	}
	next := record{settings: Policy{Keep: own, Prunes: true}.stored()}
	next.Inherited = old.inheritedBy(m, next.settings)
	return next.retained().parse()
}

// Inherited returns the inherited rules by which this host prunes the target with a name, as of its last record
// there. It reads only the repository.
func Inherited(ctx context.Context, repo backend.Dir, name string) retention.Keep {
	r := lastWritten(ctx, repo, name)
	if !r.Prunes {
		return retention.Keep{}
	}
	k, _ := r.Inherited.parse() // decode has checked them
	return k
}
