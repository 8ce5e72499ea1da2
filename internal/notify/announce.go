package notify

import (
	"context"
	"errors"
	"strings"

	"zodbrepl/internal/fault"
)

// Problem is one of several that last at the same time.
type Problem struct {
	ID         fault.Identity
	Text, Next string
	IsWarning  bool
}

// Announce notifies of the problems that the record does not have, and of the end of all errors or of all warnings.
// The list is complete, the gravest first.
func (n *Notifier) Announce(ctx context.Context, operation string, problems []Problem) {
	what := news{operation: operation, isComplete: true}
	var failures, steps []string
	for _, p := range problems {
		if p.IsWarning {
			what.warnings = append(what.warnings, report{aWarning, p.ID, p.withNext()})
			continue
		}
		what.errors = append(what.errors, report{anError, p.ID, p.withNext()})
		failures = append(failures, p.Text)
		steps = append(steps, p.Next)
	}

	if failures != nil {
		cause := errors.New(strings.Join(failures, "; "))
		what.err = fault.New(nil, "").Because(cause).Remedy("%s", fault.Text(strings.Join(steps, "\n")))
	}
	n.publish(ctx, what)
}

func (p Problem) withNext() string {
	text := p.Text
	for step := range strings.Lines(p.Next) {
		text += "\n  next: " + strings.TrimSuffix(step, "\n")
	}
	return text
}

// AnnounceRole notifies that an operation has given the node a new role, which is the end of a sentence.
func (n *Notifier) AnnounceRole(ctx context.Context, operation, role string) {
	n.publish(ctx, news{operation: operation, role: role})
}

// Beat signals to the dead man's switch at a URL, if there is one, that a service is alive: a failure if it has an
// alarm, and else a success with its state.
func (n *Notifier) Beat(ctx context.Context, url, alarm, state string) {
	switch {
	case url == "":
	case alarm != "":
		_ = n.sendPingTo(ctx, url, signalFail, alarm+"\n")
	default:
		_ = n.sendPingTo(ctx, url, signalSuccess, state+"\n")
	}
}
