package live

import (
	"context"
	"maps"
	"sync"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/sys/clock"
)

// delivered is what the places have of the journal, for status and check.
type delivered struct {
	mu    sync.Mutex
	entry history.Name
	tids  map[string]filestorage.TID
	news  chan struct{} // receives a value when there is something to record
}

func (d *delivered) add(place string, has streamed) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch has.entry.Compare(d.entry) {
	case -1: // the increments are on their way there
		return
	case 1:
		d.entry, d.tids = has.entry, map[string]filestorage.TID{}
	}
	d.tids[place] = has.last
	select {
	case d.news <- struct{}{}:
	default:
	}
}

// has reports whether a place has the newest journal.
func (d *delivered) has(place string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, ok := d.tids[place]
	return ok
}

// deliver notes what a place has.
func (m *master) deliver(place string, has streamed) {
	if place == m.Repository.String() {
		m.waits.arrive(has, time.Now())
	}
	m.delivered.add(place, has)
	m.Observer.Delivered(place, has.read) // also what an increment has brought before this journal
}

// record records what was delivered, at most once a second.
func (m *master) record(ctx context.Context) {
	for d := &m.delivered; ; _ = clock.Sleep(ctx, time.Second) {
		select {
		case <-ctx.Done():
			return
		case <-d.news:
		}
		hint := hints.ReadLive(ctx, m.Repository)
		d.mu.Lock()
		hint.After = d.entry
		hint.Delivered = maps.Clone(d.tids)
		d.mu.Unlock()
		hint.Journaled = m.waits.measured()
		err := hint.Write(ctx, m.Repository)
		if err != nil && ctx.Err() == nil {
			m.Log.Debug("cannot record the delivered commits for status", "repository", m.Repository, "err", err)
		}
	}
}
