package standby

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"zodbrepl/incremental/history"
	"zodbrepl/internal/repo/legacy"
)

// lookEvery is the longest time between two whole looks at a log that has nothing new.
const lookEvery = time.Minute

// quiet is a standby that has everything, and how its source is asked for news: with one read of the name that the
// next entry will have. That name is absent as well from an empty mount point, so that the whole log is looked at once
// a minute.
type quiet struct {
	next history.Name // zero: the standby has not everything
	seen time.Time    // when the whole log was looked at
}

// still reports whether the next entry does not exist yet.
func (s *follower) still(ctx context.Context, q quiet) bool {
	isDue := time.Since(q.seen) >= s.pace(lookEvery, bucketLookEvery)
	if q.next == (history.Name{}) || isDue || legacy.IsContinued(s.src) {
		return false
	}
	s.o.Polling()
	_, err := s.log.Read(ctx, q.next)
	if !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	s.o.Listed(nil)
	return true
}
