package daemon

import (
	"context"
	"time"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/notify"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/restore/monitor"
)

// LookOut notifies of the problems of a watch, which are those of /healthz, until end is called.
func LookOut(ctx context.Context, n *notify.Notifier, h *monitor.Health) (end func()) {
	if !n.Enabled() || !n.Service {
		return func() {}
	}
	out, begun := n.Lookout(), time.Now()
	return clock.Every(min(notify.LookEvery, max(h.MaxLag/2, time.Millisecond)), func() {
		r := h.Report()
		if r.Lag == nil && time.Since(begun) < h.MaxLag {
			return // it has not had the time to become healthy
		}
		var trouble error
		if !r.Healthy {
			trouble = fault.New(nil, "%s: %s", r.Reason, r.Message).About(r.Reason).Remedy("%s", fault.Text(r.Next))
		}
		out.Ping(ctx, trouble, r.String())
		out.Report(ctx, trouble)
	})
}
