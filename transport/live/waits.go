package live

import (
	"slices"
	"sync"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
)

// waits measures how long commits wait until the repository's journal has them, for the chart of the status page.
type waits struct {
	mu      sync.Mutex
	pending []commits
	runs    []hints.Journaled // the oldest first
}

// commits are the transactions of a frame that no earlier frame had.
type commits struct {
	entry              history.Name // that their journal follows
	after, first, last filestorage.TID
}

// The chart has a column for each runLength of a day. Of commits that are not measured, it shows an upper bound.
const (
	runLength  = 10 * time.Minute
	keptFor    = 25 * time.Hour
	maxRuns    = 500
	maxPending = 10_000
)

// expect notes commits that are on their way to the repository.
func (w *waits) expect(c commits) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.pending) < maxPending {
		w.pending = append(w.pending, c)
	}
}

// arrive notes what the repository has now. The commits of an earlier journal are in an increment by then.
func (w *waits) arrive(has streamed, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.pending) > 0 && (w.pending[0].last <= has.last || w.pending[0].entry.Compare(has.entry) < 0) {
		w.add(w.pending[0], now.UTC())
		w.pending = w.pending[1:]
	}
	for len(w.runs) > maxRuns || len(w.runs) > 0 && now.Sub(w.runs[0].Stored) > keptFor {
		w.runs = w.runs[1:]
	}
}

func (w *waits) add(c commits, now time.Time) {
	run := hints.Journaled{First: c.first, Last: c.last, Committed: c.first.Time(), Stored: now}
	n := len(w.runs) - 1
	if n < 0 || w.runs[n].Last != c.after || run.Committed.Sub(w.runs[n].First.Time()) >= runLength {
		w.runs = append(w.runs, run)
		return
	}

	newest := &w.runs[n]
	newest.Last = c.last
	if run.Stored.Sub(run.Committed) > newest.Stored.Sub(newest.Committed) {
		newest.Committed, newest.Stored = run.Committed, run.Stored
	}
}

func (w *waits) measured() []hints.Journaled {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.runs)
}
