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
}

func newBoard(ctx context.Context, nodes []observed, refresh time.Duration) board {
	b := board{&monitor.Board{MaxAge: 2*refresh + time.Minute, Pasts: map[string]*monitor.PastReader{},
		Searches: map[string]monitor.OpenRepository{}}, nodes, refresh}
	for _, n := range nodes {
		b.Pasts[n.label()] = pastReader(ctx, &n.common, n.probes, n.log)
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
				b.Set(readSite(ctx, n))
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
