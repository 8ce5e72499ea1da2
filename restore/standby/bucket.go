package standby

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/sys/clock"
)

// The pace of a watch of a bucket, where each request costs money, and a listing or a write as much as twelve reads.
const (
	// bucketBusyFor is how long after a commit in a journal the next one is expected, and looked for at journalEvery.
	bucketBusyFor = 10 * time.Minute
	// bucketLookEvery replaces lookEvery and rereadEvery. A bucket notices by itself that it was emptied.
	bucketLookEvery = 10 * time.Minute
	// bucketReportEvery is the shortest time from a standby status to one that is written between two polls.
	bucketReportEvery = 5 * time.Second
)

// pace returns the one of two intervals that suits the source.
func (s *source) pace(usual, bucket time.Duration) time.Duration {
	if s.has(backend.StoresObjects) {
		return bucket
	}
	return usual
}

// pauseInSegments is pause for a source that stores journals in segments. Such a journal begins only with its first
// commit, and may never be removed. So each look asks for two names: the next entry, and the next segment.
func (w *watcher) pauseInSegments(ctx context.Context) error {
	s := w.follower
	for end := time.Now().Add(w.Interval); ; {
		every := s.source.pace(journalEvery, w.Interval)
		if time.Since(s.journals.framed) < s.source.pace(betweenJournals, bucketBusyFor) {
			every = s.source.pace(w.LiveInterval, max(w.LiveInterval, journalEvery))
		}
		if w.quiet.next == (history.Name{}) || time.Until(end) <= every {
			return cmp.Or(clock.Sleep(ctx, time.Until(end)), ctx.Err())
		}
		if err := clock.Sleep(ctx, every); err != nil {
			return err
		}
		if _, err := s.source.log.Read(ctx, w.quiet.next); !errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if _, err := s.applyJournal(ctx); err != nil {
			s.journals.framed = time.Time{} // the poll finds out what is wrong, and retries at its own pace
			return nil
		}
		if w.Now().Sub(w.told).Abs() >= s.source.pace(time.Second, bucketReportEvery) {
			w.report(ctx, s.state.current)
		}
	}
}
