package main

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"zodbrepl/incremental/retention"
	"zodbrepl/internal/timeout"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
)

// pastReader reads what only the page shows of a database. It has a connection of its own.
func pastReader(ctx context.Context, c *common, probes *timeout.Probes, log *slog.Logger) *monitor.PastReader {
	return &monitor.PastReader{Read: func() monitor.Past {
		p, err := readPast(ctx, c, probes, log)
		if err != nil {
			p.Problem = err.Error()
		}
		return p
	}}
}

// readPast reads the repository that a master backs up into, or that a standby follows.
func readPast(ctx context.Context, c *common, probes *timeout.Probes, log *slog.Logger) (monitor.Past, error) {
	st, _, err := node.ReadState(c.data)
	if err != nil {
		return monitor.Past{}, err
	}
	where := c.repository
	if where == "" || st.Role == node.Standby {
		where = cmp.Or(c.from, st.Source)
	}
	var next retention.Options // of what another host has shipped here, that one decides
	if where == "" {
		return monitor.ReadPast(ctx, c.data, nil, next, time.Now()), nil
	}
	place, err := c.openBriefly(ctx, where, probes, log)
	if err != nil {
		return monitor.Past{}, err
	}
	defer place.Close()
	if where == c.repository {
		next, err = nextPrune(c)
	}
	return monitor.ReadPast(ctx, c.data, place, next, time.Now()), err
}

// nextPrune returns what zodbrepl prune would keep now of the repository of a command; without a Keep if nothing says
// what to keep.
func nextPrune(c *common) (retention.Options, error) {
	o, err := pruneOptionsFor(c, c.repository)
	if err != nil {
		return retention.Options{}, err
	}
	o.dryRun = true
	return o.policy()
}
