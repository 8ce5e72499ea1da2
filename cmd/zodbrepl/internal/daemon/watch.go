package daemon

import (
	"context"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/notify"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/restore/monitor"
)

// LookOut notifies of the problems of a watch, which are those of /healthz, until end is called. A job of the service
// reports to the service instead.
func LookOut(ctx context.Context, n *notify.Notifier, h *monitor.Health) (end func()) {
	if service.IsJob() {
		return reportToService(stateOfWatch(h))
	}
	if !n.Enabled() || !n.Service {
		return func() {}
	}
	out, begun := n.Lookout(), time.Now()
	return clock.Every(lookInterval(h.MaxLag), func() {
		r := h.Report()
		if trouble, isKnown := troubleOf(r, h.MaxLag, begun); isKnown {
			out.Ping(ctx, trouble, r.String())
			out.Report(ctx, trouble)
		}
	})
}

// troubleOf returns why a watch is unhealthy. That is not known until it has had the time to become healthy. A watch
// that is stopping counts as healthy: after a handover it starts the ZEO server, and reports a failure when it exits.
func troubleOf(r monitor.Report, maxLag time.Duration, begun time.Time) (trouble error, isKnown bool) {
	switch {
	case r.Lag == nil && time.Since(begun) < maxLag, r.Reason == monitor.ReasonStopping:
		return nil, false
	case r.Healthy:
		return nil, true
	}
	return fault.New(nil, "%s: %s", r.Reason, r.Message).About(r.Reason).Remedy("%s", fault.Text(r.Next)), true
}

// lookInterval returns a time of at most half the greatest lag that divides the time between two pings.
func lookInterval(maxLag time.Duration) time.Duration {
	longest := max(maxLag/2, time.Millisecond)
	looks := (notify.LookEvery + longest - 1) / longest
	return notify.LookEvery / looks
}
