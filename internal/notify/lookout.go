package notify

import (
	"context"
	"time"

	"zodbrepl/internal/fault"
)

// LookEvery is how often a Lookout pings. A service checks its health at least so often.
const LookEvery = time.Minute

// Lookout notifies of the problems of a running service, and of their end. One goroutine calls it:
//
//	out := n.Lookout()
//	stop := clock.Every(interval, func() {
//		err, state := health()
//		out.Ping(ctx, err, state)
//		out.Report(ctx, err)
//	})
//
// Its methods do nothing unless the Notifier is Enabled.
type Lookout struct {
	n                *Notifier
	pinged, reported time.Time
	last             fault.Tracker
}

// Lookout returns a new Lookout.
func (n *Notifier) Lookout() *Lookout { return &Lookout{n: n} }

// pingSlack keeps a caller that ticks once in LookEvery from being early by a moment, and so from skipping a ping.
const pingSlack = 500 * time.Millisecond

// Ping signals the state of the service to the dead man's switch, once in LookEvery. err is nil if it is well.
func (l *Lookout) Ping(ctx context.Context, err error, state string) {
	if !l.n.Enabled() || time.Since(l.pinged) < LookEvery-pingSlack {
		return
	}
	l.pinged = time.Now()
	signal := signalSuccess
	if finding := l.n.finding(ctx, err); finding != nil {
		signal, state = signalFail, fault.Explain(finding)
	} else if err != nil {
		signal = signalFail
	}
	l.n.ping(ctx, signal, state)
}

// Report notifies of a problem that the record does not have, or with nil of the end of those that it has.
func (l *Lookout) Report(ctx context.Context, err error) {
	if l.n.Enabled() {
		l.n.publish(ctx, news{operation: l.n.Operation, err: err, finding: l.n.finding(ctx, err)})
	}
}

// ReportChange is Report for a service that checks often. While the problem stays the same, it reads the record, and
// repeats a notification that has failed, only once in LookEvery.
func (l *Lookout) ReportChange(ctx context.Context, err error) {
	isOver := err == nil && l.last.Has(l.n.Operation)
	if l.last.IsNew(l.n.Operation, fault.IdentityOf(err)) || isOver || time.Since(l.reported) >= LookEvery {
		l.reported = time.Now()
		l.Report(ctx, err)
	}
}
