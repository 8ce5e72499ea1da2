package main

import (
	"cmp"
	"context"
	"log/slog"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/gate"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/standby"
	"zodbrepl/restore/zeo"
)

// health checks the options of the health endpoint before anything is done.
func (o *watchOptions) health(ctx context.Context, log *slog.Logger) (*monitor.Health, error) {
	d := pageDatabase(&o.Common, nil, log)
	h := &monitor.Health{MaxLag: o.maxLag, MaxAge: o.maxQuiet, Storage: o.Label(),
		Past: d.PastReader(ctx), Search: d.OpenForSearch}
	switch {
	case h.MaxLag <= 0, h.MaxAge < 0:
		return nil, fault.New(fault.Usage,
			"watch: --max-lag must be greater than 0, and --max-quiet must not be negative")
	case o.HTTP == "":
		return h, nil
	case o.once:
		return nil, fault.New(fault.Usage,
			"watch: --http and --once exclude each other: with --once, watch does not keep running")
	case h.MaxLag <= o.interval:
		return nil, fault.New(fault.Usage, "watch: --max-lag %s is not longer than --interval %s: the standby would "+
			"be unhealthy between two polls", h.MaxLag, o.interval)
	}
	return h, nil
}

// readers returns the ZEO clients that the options admit, nil without --zeo. The health of the watch counts them.
func (o *watchOptions) readers(h *monitor.Health, log *slog.Logger) (standby.Readers, error) {
	if o.ZEO == "" {
		return nil, nil
	}
	source := gate.Source{Data: o.Data, Files: []string{o.Data, cmp.Or(o.zeoBlobs, o.Blobs)}}
	listen, err := o.ListenOptions(o.Command, o.Public, log, source) // check reports a Shutout: the replay must go on
	if err != nil {
		return nil, err
	}
	if o.once {
		return nil, fault.New(fault.Usage,
			"watch: --zeo and --once exclude each other: with --once, watch does not keep running")
	}
	if listen.Network == "tcp" && o.HTTP != "" {
		http, err := app.TCPAddress(o.Command, "http", o.HTTP)
		if err != nil || app.AddressesOverlap(http, listen.Address) {
			return nil, cmp.Or(err, error(fault.New(fault.Usage, "watch: --http and --zeo have the same port").
				Remedy("give each a port of its own")))
		}
	}
	r := zeo.NewReaders(zeo.ReadersOptions{Data: o.Data, Storage: o.ZEOStorage, Blobs: o.zeoBlobs, Listen: listen,
		Log: log})
	h.Clients = r.Clients
	return r, nil
}
