package main

import (
	"context"
	"log/slog"
	"time"

	"zodbrepl/internal/clock"
	"zodbrepl/internal/strictjson"
	"zodbrepl/restore/monitor"
)

// board has the last known status of each node, for HTTP.
type board struct {
	*monitor.Board
	nodes   []observed
	refresh time.Duration
	turns   map[string]turn // by the name of the database
}

// turn lets one reading of a database run at a time, because each holds the listings of a repository in memory. One
// that takes long or hangs delays the other by shortPatience only.
type turn chan struct{}

func (t turn) take() (release func()) {
	select {
	case t <- struct{}{}:
		return func() { <-t }
	case <-time.After(shortPatience):
		return func() {}
	}
}

func newBoard(ctx context.Context, nodes []observed, refresh time.Duration) board {
	b := board{&monitor.Board{MaxAge: 2*refresh + time.Minute, Pasts: map[string]*monitor.PastReader{},
		Searches: map[string]monitor.OpenRepository{}}, nodes, refresh, map[string]turn{}}
	for _, n := range nodes {
		t := make(turn, 1)
		b.turns[n.label()], b.Pasts[n.label()] = t, pastReader(ctx, &n.common, n.probes, n.log, t)
		b.Searches[n.label()] = searchedRepository(&n.common, n.probes, n.log)
		b.Set(strictjson.WithLists(monitor.Site{Storage: n.label()}).(monitor.Site))
	}
	return b
}

// serve answers until stop is called, and reads the nodes until ctx ends.
func (b board) serve(ctx context.Context, command string, o httpOptions, log *slog.Logger) (stop func(), err error) {
	if stop, err = o.serveHTTP(ctx, command, b.Handler(), log); err != nil {
		return nil, err
	}
	for _, n := range b.nodes {
		go func() { // for each: one that hangs keeps no other from being read
			for again := true; again; again = clock.Sleep(ctx, b.refresh) == nil {
				release := b.turns[n.label()].take()
				b.Set(readSite(ctx, n))
				release()
			}
		}()
	}
	return stop, nil
}

func readSite(ctx context.Context, n observed) monitor.Site {
	begun := time.Now().UTC()
	r, err := n.read(ctx)
	if err != nil {
		r.Verdict = monitor.UnreadableVerdict(err)
	}
	site := monitor.Site{Storage: r.label, Read: begun, Verdict: r.Verdict, Status: r.status}
	return strictjson.WithLists(site).(monitor.Site)
}
