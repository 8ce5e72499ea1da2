package main

import (
	"cmp"
	"context"
	"log/slog"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/timeout"
	"zodbrepl/restore/monitor"
)

// unclearedFinding returns notify.Config.Finding, or nil for a command that does not report findings.
func unclearedFinding(o options, log func() *slog.Logger) func(context.Context) error {
	c, disks := o.shared(), new(timeout.Wary)
	if !c.is.has(vouches) || o.mode().plan {
		return nil
	}
	local, remote := monitor.StatusOptions{Blobs: c.blobs}, []site.Address(nil)
	if c.use.Has(site.Ships) || c.repository == "" { // the others vouch for their repository only
		local.Data = c.data
	}
	for i, where := range append([]site.Address{c.db.Repository}, c.db.Targets...) {
		switch dir := where.Local(); {
		case where.Name == "":
		case dir != "":
			local.Places = append(local.Places, monitor.Place{Source: backend.Dir(dir), Local: dir})
		case i == 0 || cmp.Or(c.ping, c.webhook, c.notify) != "": // else a second connection is not worth its time
			remote = append(remote, where)
		}
	}
	readRemote := func(ctx context.Context, where site.Address) error {
		place, err := c.openBriefly(ctx, where, nil, log())
		if err != nil {
			return err
		}
		defer place.Close()
		return monitor.Uncleared(ctx, monitor.StatusOptions{Places: []monitor.Place{{Source: place}}})
	}
	return func(ctx context.Context) error {
		err := disks.Do(ctx, briefly(cmp.Or(c.data, c.repository)),
			func() error { return monitor.Uncleared(ctx, local) })
		for i := 0; i < len(remote) && err == nil; i++ {
			err = readRemote(ctx, remote[i])
		}
		return c.advisor().explain(err)
	}
}
