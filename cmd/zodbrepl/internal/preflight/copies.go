package preflight

import (
	"context"
	"slices"
	"sync"

	"zodbrepl/cmd/zodbrepl/internal/nodecheck"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/transport"
	"zodbrepl/transport/encrypted"
)

// opener opens the copies for monitor.Preflight, which calls it from several goroutines.
type opener struct {
	node    nodecheck.Node
	connect transport.Options
	given   []site.Address // the addresses with their keys; the first that names a copy is used
	shipsTo []string       // the targets, if this host is the master

	mu       sync.Mutex
	places   []backend.Place
	overlaps []catalog.Overlap // of the directories
}

// open is monitor.PreflightOptions.Open. It refuses a target that the first shipment would refuse.
func (o *opener) open(ctx context.Context, where string) (_ backend.Place, local string, _ error) {
	a := site.Parse(where).Among(o.given...)
	connect := o.connect
	connect.MayBegin = slices.Contains(o.shipsTo, where)
	place, err := transport.Open(a.String(), connect)
	if err != nil {
		return place, a.Local(), err
	}

	o.mu.Lock()
	o.places = append(o.places, place)
	o.mu.Unlock()
	if a.Local() != "" {
		overlap := catalog.WatchLog(ctx, place)
		o.mu.Lock()
		o.overlaps = append(o.overlaps, overlap)
		o.mu.Unlock()
	}

	if connect.MayBegin {
		err = o.refuseTarget(ctx, place, a)
	}
	return place, a.Local(), err
}

// refuseTarget returns an error for a target that is not encrypted as it is meant to be.
func (o *opener) refuseTarget(ctx context.Context, target backend.Place, a site.Address) error {
	if err := encrypted.RefuseStray(ctx, target, a.String()); err != nil || a.Key != "" {
		return err
	}
	refusal := o.node.RefusePlainText(a)
	if refusal == nil {
		return nil
	}

	// Only a new target is refused. The preflight reports a log that cannot be read.
	log := repository.ReadLog(target).Sight(ctx, history.Line{}, history.Hint{})
	if log.Err != nil || len(log.Epochs) > 0 {
		return nil
	}
	return refusal
}

// hasOverlap reports whether a job has changed the log of a directory that was opened since the last call.
func (o *opener) hasOverlap(ctx context.Context) bool {
	o.mu.Lock()
	overlaps := o.overlaps
	o.overlaps = nil
	o.mu.Unlock()

	limit := timeout.Limit{Where: timeout.Path("the logs"), After: o.node.DiskTimeout}
	has, _ := timeout.Get(ctx, limit, func() (bool, error) {
		return slices.ContainsFunc(overlaps, func(o catalog.Overlap) bool { return o.HasHappened(ctx) }), nil
	}, nil)
	return has
}

func (o *opener) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, place := range o.places {
		place.Close()
	}
}
