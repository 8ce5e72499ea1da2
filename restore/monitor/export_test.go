package monitor

import (
	"context"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/restore/node"
)

// Compare exports compare to the tests: they call it with a state that a watch has replaced since.
func (s *Status) Compare(f *filestorage.File, unreadable error, st node.State) error {
	return s.compare(context.Background(), f, unreadable, st, nil)
}

// MetricNames returns the names of all metrics.
func MetricNames() (names []string) {
	for _, m := range metrics {
		names = append(names, m.name)
	}
	return names
}

// BehindSince returns the beginning of the lag that the page of a watch shows.
func (h *Health) BehindSince() time.Time { return h.site().Status.BehindSince }

// FullAt returns when a disk is full that has free bytes, and got some since a time.
func FullAt(free, bytes int64, since, now time.Time) time.Time {
	return growth{bytes: bytes, since: since}.fullAt(free, now)
}
