package app

import (
	"cmp"
	"context"
	"log/slog"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/monitor"
)

// unclearedFinding returns notify.Config.Finding, or nil for a command that does not report findings.
func unclearedFinding(o Options, log func() *slog.Logger) func(context.Context) error {
	c, disks := o.Shared(), new(timeout.Wary)
	if !c.Is.Has(Vouches) || o.Mode().Plan {
		return nil
	}
	local, remote := monitor.StatusOptions{Blobs: c.Blobs}, []site.Address(nil)
	if c.Use.Has(site.Ships) || c.Repository == "" { // the others vouch for their repository only
		local.Data = c.Data
	}
	for i, where := range append([]site.Address{c.DB.Repository}, c.DB.Targets...) {
		switch dir := where.Local(); {
		case where.Name == "":
		case dir != "":
			local.Places = append(local.Places, monitor.Place{Source: backend.Dir(dir), Local: dir})
		case i == 0 || cmp.Or(c.Ping, c.Webhook, c.Notify) != "": // else a second connection is not worth its time
			remote = append(remote, where)
		}
	}
	readRemote := func(ctx context.Context, where site.Address) error {
		place, err := c.OpenBriefly(ctx, where, nil, log())
		if err != nil {
			return err
		}
		defer place.Close()
		return monitor.Uncleared(ctx, monitor.StatusOptions{Places: []monitor.Place{{Source: place}}})
	}
	return func(ctx context.Context) error {
		err := disks.Do(ctx, Briefly(cmp.Or(c.Data, c.Repository)),
			func() error { return monitor.Uncleared(ctx, local) })
		for i := 0; i < len(remote) && err == nil; i++ {
			err = readRemote(ctx, remote[i])
		}
		return c.Advisor().Explain(err)
	}
}
