package notify

import (
	"context"
	"fmt"
	"io"
	"time"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
)

// repeatAfter is when cron mails a lasting problem again. A daily run is never so early.
const repeatAfter = 20 * time.Hour

// isRecent reports whether cron has mailed a problem within repeatAfter.
func (n *Notifier) isRecent(r record, key string) bool {
	at, known := r[key]
	return known && n.begun.Sub(at).Abs() < repeatAfter
}

// isMailed notes a problem of this run, and reports whether an earlier run has mailed it recently.
func (n *Notifier) isMailed(p report) bool {
	if !n.Cron {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	key := n.mailed.keyOf(byCron, n.Operation, p)
	n.seen[key] = p
	return n.isRecent(n.mailed, key)
}

// End is the last call of a run. It writes the error of the command to stderr, unless cron has mailed it already or
// it is only a lock that another run holds. Under cron it then records the problems of the run, and writes a line if
// an error is over; after a signal there is no time for that.
//
// format returns the complete output for an error, which may wrap err. It must not log through Handler. It is nil if
// the user has seen the error already.
func (n *Notifier) End(ctx context.Context, err error, stderr io.Writer, format func(error) string) {
	records := n.Cron && ctx.Err() == nil
	if shown := err; format != nil {
		if records {
			shown = n.lasting(ctx, err)
		}
		if shown != nil {
			if text := format(shown); !n.isMailed(report{anError, fault.IdentityOf(shown), text}) {
				fmt.Fprint(stderr, text)
			}
		}
	}
	if !records {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	recovered := false
	failed := n.update(ctx, func(r record) {
		var seen []string
		for _, p := range n.seen {
			key := r.keyOf(byCron, n.Operation, p)
			if !n.isRecent(r, key) {
				r.add(key, n.begun)
			}
			seen = append(seen, key)
		}
		recovered = err == nil && r.settle(byCron, n.Operation, seen)
	})
	if recovered {
		plain.Fprintf(stderr, "zodbrepl: %s works again\n", n.subject(n.Operation))
	}
	if failed != nil {
		plain.Fprintf(stderr, "zodbrepl: cannot record the problems, so each run reports them again: %s\n", failed)
	}
}
