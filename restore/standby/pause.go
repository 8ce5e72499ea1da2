package standby

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	"github.com/fsnotify/fsnotify"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
)

// betweenJournals is how long a watch looks for the next journal as often as it has looked at the last one.
const betweenJournals = 10 * time.Second

// journalEvery is the pause between two looks at a journal whose changes the file system reports.
const journalEvery = time.Second

// rereadEvery is the shortest time between two readings of a journal that cannot be used.
const rereadEvery = time.Minute

// pause waits for the next poll. Meanwhile it applies what the journal of the source brings, if there is one.
func (w *watcher) pause(ctx context.Context, news, frames <-chan struct{}) error {
	if w.follower.source.has(backend.SegmentsJournals) {
		return w.pauseInSegments(ctx)
	}
	next := time.After(w.Interval)
	for told := time.Now(); ; {
		var look <-chan time.Time
		if w.quiet.next != (history.Name{}) && time.Since(w.live) < betweenJournals {
			if look = time.After(w.LiveInterval); frames != nil && !w.deaf {
				look = time.After(journalEvery)
			}
		}
		heard := false
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-news:
			w.quiet = quiet{} // it may have come across a hole
			return nil
		case <-next:
			return nil
		case <-frames:
			heard = true
		case <-look:
		}
		was := w.follower.state.current.Applied.Position
		if there, err := w.follower.applyJournal(ctx); !there || err != nil {
			return nil // the next increment is there, or the poll finds out what is wrong
		}
		w.live = time.Now()
		if !heard && w.follower.state.current.Applied.Position > was && !w.deaf { // another host has written it
			select {
			case <-frames:
			case <-time.After(w.LiveInterval):
				w.deaf = true
			}
		}
		if time.Since(told) >= time.Second {
			w.report(ctx, w.follower.state.current)
			told = time.Now()
		}
	}
}

// follow applies what the journal of the source has, if there is one.
//
// One that could not be used is read again from its beginning. A reader may come across bytes that are about to be
// replaced: after a power failure of the source, or before all of a write has arrived at a file server.
func (w *watcher) follow(ctx context.Context) error {
	if time.Since(w.reread) >= w.follower.source.pace(rereadEvery, bucketLookEvery) {
		for _, t := range []*tail{&w.follower.journals.tail, &w.follower.journals.late} {
			if t.bad {
				*t = tail{}
				w.reread = time.Now()
			}
		}
	}
	there, err := w.follower.applyJournal(ctx)
	if there {
		w.live = time.Now()
	}
	if t := &w.follower.journals.tail; err == nil && (w.Once || t.bad) {
		if time.Since(t.examined) >= w.follower.source.pace(0, bucketLookEvery) { // it reads every segment
			t.problem = w.follower.journals.lostInJournal(ctx, w.follower.state.current.Applied)
			t.examined = time.Now()
		}
		err = t.problem
	}
	return err
}

// listen returns a function that asks for the events of the log and of the journals in Hint, as far as they are not
// asked for: the directories may not exist yet, or were made anew. It waits for the answer for a second at most, and
// the next call for the same one.
func (w *watcher) listen(events *fsnotify.Watcher) func(context.Context) {
	if events == nil {
		return func(context.Context) {}
	}
	var answer chan struct{}
	return func(ctx context.Context) {
		if answer == nil {
			answer = make(chan struct{})
			go func(answer chan struct{}) {
				defer close(answer)
				there := events.WatchList()
				for _, dir := range []string{history.Dir, journal.Dir} {
					if path := filepath.Join(w.Hint, dir); !slices.Contains(there, path) {
						_ = events.Add(path)
					}
				}
			}(answer)
		}
		select {
		case <-answer:
			answer = nil
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
}

// newsOf returns channels that receive a value when the log in Hint has a new entry, and when its journal has changed.
// Events may be lost, and there are none of what other hosts write.
func (w *watcher) newsOf() (n *fsnotify.Watcher, news, frames <-chan struct{}) {
	if w.Hint == "" || w.Once {
		return nil, nil, nil
	}
	n, err := fsnotify.NewWatcher()
	if err != nil {
		w.Log.Debug("no events from the file system: polling at every interval", "repository", w.Hint, "err", err)
		return nil, nil, nil
	}
	entries, journals := make(chan struct{}, 1), make(chan struct{}, 1)
	go func() {
		for e := range n.Events {
			c := journals
			if filepath.Base(filepath.Dir(e.Name)) == history.Dir {
				c = entries
			}
			_, err := history.ParseName(filepath.Base(e.Name))
			if err != nil || c == entries && !e.Has(fsnotify.Create) {
				continue
			}
			select {
			case c <- struct{}{}:
			default:
			}
		}
	}()
	go func() {
		for range n.Errors { // an overflow: the next poll finds what was lost
		}
	}()
	return n, entries, journals
}
