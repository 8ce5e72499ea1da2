package main

import (
	"cmp"
	"context"
	"log/slog"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/timeout"
	"zodbrepl/restore/monitor"
	"zodbrepl/transport"
)

// vouching are the commands whose success people take for a sign that the data is well.
const vouching = "backup watch verify drill"

// unclearedFinding returns notify.Config.Finding, or nil for a command that does not report findings.
func unclearedFinding(o options, log func() *slog.Logger) func(context.Context) error {
	c, disks := o.shared(), new(timeout.Wary)
	if !hasWord(vouching, c.command) || o.mode().plan {
		return nil
	}
	local, remote, targets := monitor.StatusOptions{Blobs: c.blobs}, []string(nil), []string(nil)
	if b, ok := o.(*backupOptions); ok {
		targets = b.targets
	}
	if c.command == "backup" || c.repository == "" { // the others vouch for their repository only
		local.Data = c.data
	}
	for i, where := range append([]string{c.repository}, targets...) {
		switch dir := transport.LocalDir(where); {
		case where == "":
		case dir != "":
			local.Places = append(local.Places, monitor.Place{Source: backend.Dir(dir), Local: dir})
		case i == 0 || cmp.Or(c.ping, c.webhook, c.notify) != "": // else a second connection is not worth its time
			remote = append(remote, where)
		}
	}
	readRemote := func(ctx context.Context, where string) error {
		place, err := c.openBriefly(ctx, where, nil, log())
		if err != nil {
			return err
		}
		defer place.Close()
		return monitor.Uncleared(ctx, monitor.StatusOptions{Places: []monitor.Place{{Source: place}}})
	}
	complete := c.completion(c.from, targets)
	return func(ctx context.Context) error {
		err := disks.Do(ctx, briefly(cmp.Or(c.data, c.repository)),
			func() error { return monitor.Uncleared(ctx, local) })
		for i := 0; i < len(remote) && err == nil; i++ {
			err = readRemote(ctx, remote[i])
		}
		return complete.explain(err)
	}
}
