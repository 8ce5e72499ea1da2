package main

import (
	"context"
	"log/slog"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/gate"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/text/strictjson"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/monitor/page"
)

// board has the last known status of each node, for HTTP.
type board struct {
	*monitor.Board
	nodes   []observed
	refresh time.Duration
	turns   map[string]turn // by the name of the database
}

// turn lets one reading of a database run at a time, because each holds the listings of a repository in memory. One
// that takes long or hangs delays the other by app.ShortPatience only.
type turn chan struct{}

func (t turn) take() (release func()) {
	select {
	case t <- struct{}{}:
		return func() { <-t }
	case <-time.After(app.ShortPatience):
		return func() {}
	}
}

func newBoard(ctx context.Context, nodes []observed, refresh time.Duration) board {
	b := board{&monitor.Board{MaxAge: 2*refresh + time.Minute, Pasts: map[string]*page.PastReader{},
		Searches: map[string]page.OpenRepository{}}, nodes, refresh, map[string]turn{}}
	for _, n := range nodes {
		n.withReach = true
		t := make(turn, 1)
		b.turns[n.Label()], b.Pasts[n.Label()] = t, pastReader(ctx, &n.Common, n.probes, n.log, t)
		b.Searches[n.Label()] = searchedRepository(&n.Common, n.probes, n.log)
		b.Set(strictjson.WithLists(monitor.Site{Storage: n.Label()}).(monitor.Site))
	}
	return b
}

// serve answers until stop is called, and reads the nodes until ctx ends.
func (b board) serve(ctx context.Context, command string, o app.HTTPOptions,
	log *slog.Logger) (stop func(), err error) {
	var sources []gate.Source
	for _, n := range b.nodes {
		sources = append(sources, app.PageSource(&n.Common))
	}
	if stop, err = o.ServeHTTP(ctx, command, b.Handler(), log, sources...); err != nil {
		return nil, err
	}
	for _, n := range b.nodes {
		go func() { // for each: one that hangs keeps no other from being read
			for again := true; again; again = clock.Sleep(ctx, b.refresh) == nil {
				release := b.turns[n.Label()].take()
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
	site := monitor.Site{Storage: r.Label, Read: begun, Verdict: r.Verdict, Status: r.Status}
	return strictjson.WithLists(site).(monitor.Site)
}
