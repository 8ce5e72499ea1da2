package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/monitor"
)

// Notifier notifies systemd of the state of a watch, as a service of Type=notify: ready when the guard has let watch
// follow, then a status line, then stopping. It notifies the watchdog while watch is idle or makes progress, and not
// while watch hangs.
type Notifier struct {
	Health *monitor.Health
	Send   func(state string)
	// watchdog is the time within which systemd expects a notification; 0 for none.
	watchdog time.Duration
	seen     uint64
}

// NotifyReady is for a service that has nothing else to report to systemd.
func NotifyReady(log *slog.Logger) {
	if _, err := daemon.SdNotify(false, daemon.SdNotifyReady); err != nil {
		log.Warn("systemd cannot be notified", "err", err)
	}
}

// NotifySystemd starts to notify systemd if systemd asks for it. Call ended with the error of the watch.
func NotifySystemd(ctx context.Context, h *monitor.Health, log *slog.Logger) (ended func(error)) {
	if ok, err := daemon.SdNotify(false, "STATUS=starting"); !ok {
		if err != nil {
			log.Warn("systemd cannot be notified", "err", err)
		}
		return func(error) {}
	}
	n := &Notifier{Health: h, Send: func(state string) {
		if _, err := daemon.SdNotify(false, state); err != nil {
			log.Warn("systemd could not be notified", "err", err)
		}
	}}
	var err error
	if n.watchdog, err = daemon.SdWatchdogEnabled(false); err != nil {
		log.Warn("systemd's watchdog cannot be notified", "err", err)
	}
	end, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		n.run(ctx, end)
	}()
	return func(err error) {
		close(end)
		<-done
		n.End(err)
	}
}

// run notifies until ended is closed.
func (n *Notifier) run(ctx context.Context, ended <-chan struct{}) {
	// A quarter, so that a notification is in time also on a busy machine.
	var tick <-chan time.Time
	if n.watchdog > 0 {
		t := time.NewTicker(n.watchdog / 4)
		defer t.Stop()
		tick = t.C
	}
	begins, stopping := n.Health.Following(), ctx.Done()
	for {
		select {
		case <-begins:
			begins = nil
			n.Send("READY=1\n" + n.status())
		case <-n.Health.Changed():
			n.Send(n.status())
		case <-tick:
			switch alive := n.Alive(); {
			case alive && begins == nil:
				n.Send("WATCHDOG=1")
			case alive: // watch completes the work of a run that died; a large file takes long
				n.Send(fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", n.watchdog.Microseconds()))
			}
		case <-stopping:
			stopping = nil
			n.Send("STOPPING=1\nSTATUS=writing the index")
		case <-ended:
			return
		}
	}
}

// Alive reports whether the watch is idle or has made progress since the last call.
func (n *Notifier) Alive() bool {
	steps, resting := n.Health.Progress()
	moved := steps != n.seen
	n.seen = steps
	return resting || moved
}

func (n *Notifier) status() string {
	verdict, _, _ := strings.Cut(n.Health.Report().String(), "\n")
	return "STATUS=" + verdict
}

// End notifies systemd of the end of the watch.
func (n *Notifier) End(err error) {
	status := "ended"
	if err != nil {
		status = plain.Line(strings.ReplaceAll(err.Error(), "\n", "; "))
	}
	n.Send("STOPPING=1\nSTATUS=" + status)
}
