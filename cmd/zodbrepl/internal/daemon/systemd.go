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

// notifier notifies systemd of the state of a watch, as a service of Type=notify: ready when the guard has let watch
// follow, then a status line, then stopping. It notifies the watchdog while watch is idle or makes progress, and not
// while watch hangs.
type notifier struct {
	health *monitor.Health
	send   func(state string)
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
	n := &notifier{health: h, send: func(state string) {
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
		n.end(err)
	}
}

// run notifies until ended is closed.
func (n *notifier) run(ctx context.Context, ended <-chan struct{}) {
	// A quarter, so that a notification is in time also on a busy machine.
	var tick <-chan time.Time
	if n.watchdog > 0 {
		t := time.NewTicker(n.watchdog / 4)
		defer t.Stop()
		tick = t.C
	}
	begins, stopping := n.health.Following(), ctx.Done()
	for {
		select {
		case <-begins:
			begins = nil
			n.send("READY=1\n" + n.status())
		case <-n.health.Changed():
			n.send(n.status())
		case <-tick:
			switch alive := n.alive(); {
			case alive && begins == nil:
				n.send("WATCHDOG=1")
			case alive: // watch completes the work of a run that died; a large file takes long
				n.send(fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", n.watchdog.Microseconds()))
			}
		case <-stopping:
			stopping = nil
			n.send("STOPPING=1\nSTATUS=writing the index")
		case <-ended:
			return
		}
	}
}

// alive reports whether the watch is idle or has made progress since the last call.
func (n *notifier) alive() bool {
	steps, resting := n.health.Progress()
	moved := steps != n.seen
	n.seen = steps
	return resting || moved
}

func (n *notifier) status() string {
	verdict, _, _ := strings.Cut(n.health.Report().String(), "\n")
	return "STATUS=" + verdict
}

// end notifies systemd of the end of the watch.
func (n *notifier) end(err error) {
	status := "ended"
	if err != nil {
		status = plain.Line(strings.ReplaceAll(err.Error(), "\n", "; "))
	}
	n.send("STOPPING=1\nSTATUS=" + status)
}
