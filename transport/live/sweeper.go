package live

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"sync"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/incremental/repository"
)

// sweeper removes the replaced journals of a target that stores them in segments. That takes many requests, so it
// works beside the sender. It lists the journals at first and after a failure, and otherwise remembers them.
type sweeper struct {
	master *master
	place  backend.Place
	asked  chan history.Name // the newest entry that the target has

	mu       sync.Mutex
	written  map[history.Name]filestorage.TID // the last transaction of each journal of this run
	foreign  history.Name                     // the newest journal that is known to be of an earlier run
	isListed bool                             // the target has no other journal to remove
	isDenied bool                             // this account may not delete: a prune elsewhere does
}

func newSweeper(m *master, p backend.Place) *sweeper {
	return &sweeper{master: m, place: p, asked: make(chan history.Name, 1),
		written: map[history.Name]filestorage.TID{}}
}

// add notes that a journal may have transactions up to last.
func (w *sweeper) add(of history.Name, last filestorage.TID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.written[of] = max(w.written[of], last)
}

// disown notes that a journal is that of an earlier run.
func (w *sweeper) disown(of history.Name) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.written, of)
	w.foreign, w.isListed = of, false
}

// ask asks for a sweep, and does not wait. Only the sender calls it.
func (w *sweeper) ask(shipped history.Name) {
	select {
	case <-w.asked:
	default:
	}
	w.asked <- shipped
}

func (w *sweeper) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case shipped := <-w.asked:
			w.sweep(ctx, shipped)
		}
	}
}

// sweep removes the journals that the increments up to an entry have replaced. The next sweep makes up for a failure.
func (w *sweeper) sweep(ctx context.Context, shipped history.Name) {
	err := w.remove(ctx, shipped)
	if err == nil {
		return
	}
	isDenied := errors.Is(err, fs.ErrPermission)
	w.mu.Lock()
	w.isListed, w.isDenied = false, w.isDenied || isDenied
	w.mu.Unlock()
	if log := w.master.Log; isDenied {
		log.Debug("this account may not remove old journals; prune removes them", "target", w.place.String())
	} else if ctx.Err() == nil {
		log.Info("cannot remove an old journal; retrying after the next increment", "target", w.place.String(),
			"err", err)
	}
}

func (w *sweeper) remove(ctx context.Context, shipped history.Name) error {
	if w.master.Replaced { // Data.fs may go back again during this run
		if err := w.master.tidy(ctx, w.place, shipped); err != nil {
			return err
		}
	}
	r, err := repository.ReadLog(w.master.Repository).Read(ctx, shipped)
	if err != nil {
		return err
	}
	var old []string
	w.mu.Lock()
	for _, of := range slices.SortedFunc(maps.Keys(w.written), history.Name.Compare) {
		// A journal goes on while the next increment is made. Then it stays until the one after that.
		if r.Data != nil && of.Epoch == shipped.Epoch && of.Number < shipped.Number &&
			w.written[of] <= r.Data.LastTID {
			old = append(old, journal.Name(of))
			delete(w.written, of)
		}
	}
	wasListed, isDenied := w.isListed, w.isDenied
	w.isListed = shipped.Compare(w.foreign) > 0
	w.mu.Unlock()
	switch {
	case isDenied:
	case !wasListed:
		_, err = repository.RemoveReplacedJournals(ctx, w.place)
	case len(old) > 0:
		err = w.place.Remove(ctx, old...)
	}
	return err
}
