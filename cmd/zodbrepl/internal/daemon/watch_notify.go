package daemon

import (
	"context"
	"time"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/notify"
	"zodbrepl/internal/notify/hook"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
	"zodbrepl/restore/standby"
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

// Replayed runs the hook of watch after increments are applied.
type Replayed struct {
	standby.Observer
	hook.Trail
	Command string
}

// Applied implements standby.Observer.
func (r Replayed) Applied(st node.State, increments int, bytes int64) {
	r.Observer.Applied(st, increments, bytes)
	if increments > 0 { // else it is of a live backup: that would be as often as the master commits
		r.Add(hook.Spec{Name: "after-replay", Operation: "replay", Command: r.Command, Result: st.Applied})
	}
}
