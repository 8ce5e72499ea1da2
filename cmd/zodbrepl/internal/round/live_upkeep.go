package round

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/auditor"
	"zodbrepl/incremental/backend/lockfile"
	"zodbrepl/transport"
)

// keepUp runs the upkeep of a live backup until ctx ends. The prunes follow only an increment or a shipment, so none
// begins while the backup has paused for a recovery or a handover. The audit also has a turn after each interval.
func (l *Live) keepUp(ctx context.Context) {
	tick := time.NewTicker(auditor.Interval)
	defer tick.Stop()
	var hasOutcome signal // without a prune, the interval is enough
	if l.m.Prunes.Repository || l.m.Prunes.Targets {
		hasOutcome = l.hasOutcome
	}

	for {
		var after Outcome
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-hasOutcome:
			after = l.outcomes.latest()
		}
		// A fill knows the older chains of a target only from its audit, which follows its first shipment.
		mayFill := !l.outcomes.awaitsShipment(l.targets)
		if err := l.m.Upkeep(ctx, after); err != nil && ctx.Err() == nil {
			l.m.logFailedPrune(err)
		}
		if mayFill {
			l.wasAudited.raise()
		}
	}
}

// keepFilling fills the gaps that each upkeep has found, until ctx ends.
func (l *Live) keepFilling(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-l.wasAudited:
			l.m.fill(ctx)
		}
	}
}

// signal wakes one goroutine. It is never waited for, and several that were raised meanwhile count as one.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) raise() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// outcomes has how the last increment of a live backup, and its last shipment to each target, have ended.
type outcomes struct {
	mu         sync.Mutex
	isBackedUp bool
	backupErr  error
	shipments  map[string]error
}

func (o *outcomes) noteBackup(isBackedUp bool, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.isBackedUp = isBackedUp
	o.backupErr = err
}

func (o *outcomes) noteShipment(target string, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.shipments == nil {
		o.shipments = map[string]error{}
	}
	// A first shipment that another run has delayed is repeated, so it has not ended.
	if _, hasEnded := o.shipments[target]; hasEnded || !errors.Is(err, lockfile.ErrHere) {
		o.shipments[target] = err
	}
}

// awaitsShipment reports whether the first shipment to one of the targets has yet to succeed or fail. None is awaited
// while the increments fail.
func (o *outcomes) awaitsShipment(targets []*liveTarget) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.backupErr == nil && slices.ContainsFunc(targets, func(t *liveTarget) bool {
		_, hasEnded := o.shipments[t.String()]
		return !hasEnded
	})
}

// latest returns them as the Outcome of one run. As in such a run, the shipments count only after a backup.
func (o *outcomes) latest() Outcome {
	o.mu.Lock()
	defer o.mu.Unlock()
	latest := Outcome{IsBackedUp: o.isBackedUp, BackupErr: o.backupErr}
	if !o.isBackedUp {
		return latest
	}
	for target, err := range o.shipments {
		if err == nil {
			latest.Shipped = append(latest.Shipped, transport.TargetResult{Target: target})
		}
		latest.ShipErr = errors.Join(latest.ShipErr, err)
	}
	return latest
}
