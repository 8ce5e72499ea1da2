package hints

import (
	"context"
	"errors"
	"os"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/internal/fault"
)

// Tally counts the runs of an operation on the host of a repository, for metrics. If it is lost, it begins anew.
// Two runs that end at the same moment may count as one.
type Tally struct {
	// Took has the durations of the runs that had something to do, and have succeeded.
	Took Durations `json:"took,omitzero"`
	// Failed has the number of those that have failed, by the kind of the error.
	Failed map[string]int64 `json:"failed_counts,omitempty"`
}

// storedTally is the file hints/<operation>.tally.
type storedTally struct {
	Header
	Tally Tally `json:"tally,omitzero"`
}

// ReadTally returns the Tally of an operation, an empty one when none is known.
func (o Operation) ReadTally(ctx context.Context, repo backend.Dir) Tally {
	return read[storedTally](ctx, repo, o.tally()).Tally
}

// HasFailed counts a run that has failed. Another run at work and a wrong command line are no failures.
func (o Operation) HasFailed(ctx context.Context, repo backend.Dir, err error) {
	if errors.Is(err, fault.Busy) || errors.Is(err, fault.Usage) {
		return
	}
	o.count(ctx, repo, func(t *Tally) {
		if t.Failed == nil {
			t.Failed = map[string]int64{}
		}
		t.Failed[fault.KindOf(err)]++
	})
}

func (o Operation) tally() string { return string(o) + ".tally" }

func (o Operation) count(ctx context.Context, repo backend.Dir, change func(*Tally)) {
	if _, err := os.Stat(repo.Path(layout.HintsDir)); err != nil {
		return // it may be no repository at all
	}
	h := read[storedTally](ctx, repo, o.tally())
	change(&h.Tally)
	_ = write(ctx, repo, o.tally(), &h) // then a run is not counted
}

// Durations counts lengths of time: those up to 10 ms, up to 100 ms and so on up to 1000 s, and all.
type Durations struct {
	Counts  [7]int64 `json:"counts"`
	Seconds float64  `json:"sum_seconds"`
}

// Add counts a length of time.
func (d *Durations) Add(took time.Duration) {
	d.Seconds += took.Seconds()
	limit := 10 * time.Millisecond
	for i := range d.Counts {
		if took <= limit || i == len(d.Counts)-1 {
			d.Counts[i]++
		}
		limit *= 10
	}
}
