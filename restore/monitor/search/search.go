// Package search finds transactions in a repository by user, path and time, the newest first.
//
//	result, err := searcher.Search(ctx, "main", open, search.Form{Path: "/Plone/news"})
//
// It promises: nothing is written. One search runs at a time, and only while a caller waits for it; a call returns
// after a bounded amount of work and time, also if the repository hangs. A result states the range that was searched,
// and every part of that range which was not read.
//
// An increment can be read only from its beginning, and a full backup may take longer than a call. So a search pauses
// where it is, and continues when the next call has the form of [Result.Next].
package search

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
)

// The limits of a call. docs/limits.md lists them.
const (
	maxRows     = 50
	maxHoles    = 20
	usualBudget = 4 << 30         // raw bytes
	atLeast     = 1 << 20         // that an increment counts, because opening it takes time, too
	workTime    = 8 * time.Second // for which a call waits for its own search, and before that for another one
	pauseTime   = 2 * time.Minute // for which a search can be continued where it has paused
)

// ErrBusy is the error of a call while another search runs, or hangs.
var ErrBusy = errors.New("another search is running, or is still waiting for its repository")

// Row is a transaction that was found.
type Row struct {
	TID               filestorage.TID
	User, Description string
	Before            catalog.Kind // of the last state before it
}

// Hole is a range whose transactions were not searched, or not all of them.
type Hole struct {
	catalog.Range       // zero: it is not known
	Err           error // why an increment cannot be read; nil: the repository does not have them
}

// Reading is the increment in which a search has paused.
type Reading struct {
	File       string
	Done, Size int64 // raw bytes
	// Skip is the form that continues before this increment; nil: its bounds are not known.
	Skip *Form
}

// Result is what one call has found.
type Result struct {
	Begun    time.Time       // when the search began: the repository is as of then
	Options  []string        // of the Repository
	Last     filestorage.TID // the newest transaction of the repository; 0: none, or not known
	Hidden   error           // why it may have later ones
	Asked    catalog.Range   // the times of the form
	Searched catalog.Range   // the part of them that this call has searched; zero: none
	Rows     []Row           // the newest first
	Holes    []Hole          // the newest first

	Next         *Form    // continues with older transactions; nil: the search is complete
	Reading      *Reading // nil: it has paused outside an increment
	Unresponsive bool     // the repository has sent nothing for half of the time of the call
	Err          error    // why the search has failed before Next
}

// Repository is an opened repository.
type Repository struct {
	Place   backend.Place
	Options []string // that select it on a command line
}

// Searcher runs one search at a time. The zero value is ready for use.
type Searcher struct {
	budget int64 // of a call; 0: usualBudget

	once sync.Once
	turn chan struct{} // holds a value during a call
	scan *scan         // the last one
}

// Search searches the repository that open returns, which name identifies. The error is a *FieldError, ErrBusy or that
// of ctx; a failure of the repository is in the result.
func (s *Searcher) Search(ctx context.Context, name string, open func(context.Context) (Repository, error),
	f Form) (Result, error) {
	q, err := f.parse(time.Now().UTC())
	if err != nil {
		return Result{}, err
	}
	s.once.Do(func() { s.turn = make(chan struct{}, 1) })
	patience := time.After(workTime)
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-patience:
		return Result{}, ErrBusy
	case <-ctx.Done():
		return Result{}, ctx.Err()
	}
	if old := s.scan; old == nil || old.name != name || old.next == nil || *old.next != f || !old.expiry.Stop() {
		if old != nil {
			old.next = nil
			old.expiry.Stop()
			old.cancel()
			select {
			case <-old.done:
			case <-patience: // each call into a file system that hangs would keep a thread
				return Result{}, ErrBusy
			case <-ctx.Done():
				return Result{}, ctx.Err()
			}
		}
		s.scan = start(ctx, name, open, f, q)
	}
	return s.scan.work(ctx, cmp.Or(s.budget, usualBudget)), ctx.Err()
}
