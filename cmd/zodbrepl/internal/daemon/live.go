package daemon

import (
	"context"
	"log/slog"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"zodbrepl/internal/notify"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/restore/monitor"
)

// LookOutLive notifies of the troubles of a live backup until end is called, and systemd of its state. The watchdog of
// systemd is notified only when the backup has made progress since the last time.
func LookOutLive(ctx context.Context, n *notify.Notifier, l *monitor.Live, log *slog.Logger) (end func()) {
	send := func(state string) {
		if _, err := daemon.SdNotify(false, state); err != nil {
			log.Warn("systemd cannot be notified", "err", err)
		}
	}
	watchdog, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		log.Warn("systemd's watchdog cannot be notified", "err", err)
	}
	told, fed := "", time.Time{}
	tell := func() {
		if now := l.String(); now != told {
			told = now
			send("READY=1\nSTATUS=" + now)
		}
		if watchdog > 0 && time.Since(fed) > watchdog/4 && l.MovedAt().After(fed) {
			fed = time.Now()
			send("WATCHDOG=1")
		}
	}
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
