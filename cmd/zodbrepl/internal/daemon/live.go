package daemon

import (
	"context"
	"log/slog"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/internal/notify"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/restore/monitor"
)

// LookOutLive notifies of the troubles of a live backup until end is called, and systemd of its state. A job of the
// service reports to the service instead.
func LookOutLive(ctx context.Context, n *notify.Notifier, l *monitor.Live, log *slog.Logger) (end func()) {
	if service.IsJob() {
		return reportToService(stateOfLive(l))
	}
	systemd := NewBeacon(log)
	tell := func() { systemd.Tell(l.String(), l.MovedAt()) }
	tell()
	out := n.Lookout()
	return clock.Every(time.Second, func() {
		if tell(); !n.Enabled() {
			return
		}
		err, isOver := l.Trouble()
		if out.Ping(ctx, err, l.String()); err != nil || isOver {
			out.ReportChange(ctx, err)
		}
	})
}
