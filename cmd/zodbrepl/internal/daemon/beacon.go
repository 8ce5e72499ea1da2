package daemon

import (
	"log/slog"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
)

// Beacon notifies systemd for a service that is ready at once.
type Beacon struct {
	log      *slog.Logger
	watchdog time.Duration // 0: there is none
	told     string
	fed      time.Time
}

// NewBeacon returns a Beacon, which does nothing unless systemd asks for notifications.
func NewBeacon(log *slog.Logger) *Beacon {
	watchdog, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		log.Warn("systemd's watchdog cannot be notified", "err", err)
	}
	return &Beacon{log: log, watchdog: watchdog}
}

// Tell sends a status that has changed. It notifies the watchdog only after progress since the last time.
func (b *Beacon) Tell(status string, movedAt time.Time) {
	if status != b.told {
		b.told = status
		b.send("READY=1\nSTATUS=" + status)
	}
	if b.watchdog > 0 && time.Since(b.fed) > b.watchdog/4 && movedAt.After(b.fed) {
		b.fed = time.Now()
		b.send("WATCHDOG=1")
	}
}

func (b *Beacon) send(state string) {
	if _, err := daemon.SdNotify(false, state); err != nil {
		b.log.Warn("systemd cannot be notified", "err", err)
	}
}
