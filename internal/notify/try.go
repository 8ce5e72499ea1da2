package notify

import (
	"context"

	"zodbrepl/internal/fault"
)

// Trial is the result of a test notification.
type Trial struct {
	Way string // "webhook", "notify" or "ping"
	Err error  // it has no URL
}

// Try sends a test notification in each way that is configured. It records nothing, and does not change the state of a
// dead man's switch.
func (n *Notifier) Try(ctx context.Context) (trials []Trial) {
	for _, way := range n.ways() {
		trials = append(trials, Trial{way, n.send(ctx, way, news{operation: n.Operation}, "test", nil)})
	}
	if n.Ping != "" {
		err := n.sendPingTo(ctx, n.Ping, signalLog, n.subject(n.Operation)+": a test\n")
		trials = append(trials, Trial{byPing, err})
	}
	for i, t := range trials {
		next := "check the URL, and the connection to its server"
		if t.Way == byCommand {
			next = "run the command by hand as this user, and read its output"
		}
		if t.Err != nil {
			trials[i].Err = fault.New(nil, "").Because(t.Err).Remedy("%s", fault.Text(next))
		}
	}
	return trials
}
