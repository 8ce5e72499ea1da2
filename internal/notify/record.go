package notify

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
)

// record has the problems of a database that were reported and may still last, each with the time of its report. It is
// stored as a JSON object with these keys:
//
//	WAY OPERATION error|warning IDENTITY    a problem that was reported
//	WAY unsent OPERATION ROLE               a new role of which nobody could be notified
//	busy OPERATION                          since when each run has found another one running
type record map[string]time.Time

// The ways of a report. The first three are also the names of their options.
const (
	byWebhook = "webhook"
	byCommand = "notify"
	byPing    = "ping"
	byCron    = "cron"
)

// The severities of a problem.
const (
	anError  = "error"
	aWarning = "warning"
)

const maxRecord = 1000 // keys

// report is a problem as it is reported.
type report struct {
	severity string
	id       fault.Identity
	text     string
}

// prefix returns the beginning of the keys of a way, an operation and a severity.
func prefix(way, operation, severity string) string {
	return way + " " + operation + " " + severity + " "
}

// keyOf returns the key of a problem. If another build has recorded it under another key, that entry is moved.
func (r record) keyOf(way, operation string, p report) string {
	begin := prefix(way, operation, p.severity)
	key := begin + p.id.String()
	if _, known := r[key]; known || !r.has(begin) {
		return key
	}
	released := textHash(p.text)
	for _, old := range slices.Sorted(maps.Keys(r)) {
		if id, ok := strings.CutPrefix(old, begin); ok && (id == released || p.id.Same(id)) {
			r[key] = r[old]
			delete(r, old)
			break
		}
	}
	return key
}

// add records a key, unless there are too many.
func (r record) add(key string, at time.Time) {
	if len(r) < maxRecord {
		r[key] = at
	}
}

func (r record) holds(key string) bool {
	_, known := r[key]
	return known
}

// has reports whether a key has this beginning.
func (r record) has(beginning string) bool {
	for key := range r {
		if strings.HasPrefix(key, beginning) {
			return true
		}
	}
	return false
}

// settle removes the problems of an operation that has succeeded, except those that it has still seen, and reports
// whether an error was among them.
func (r record) settle(way, operation string, seen []string) (recovered bool) {
	for key := range r {
		if strings.HasPrefix(key, way+" "+operation+" ") && !slices.Contains(seen, key) {
			delete(r, key)
			recovered = recovered || strings.HasPrefix(key, prefix(way, operation, anError))
		}
	}
	return recovered
}

func unsentKey(way string, what news) string {
	return way + " unsent " + what.operation + " " + what.role
}

// unsent returns the new roles of which nobody could be notified.
func (r record) unsent(way string) (all []news) {
	for key := range r {
		if text, ok := strings.CutPrefix(key, way+" unsent "); ok {
			operation, role, _ := strings.Cut(text, " ")
			all = append(all, news{operation: operation, role: role})
		}
	}
	return all
}

// longBusy is how long each run may find another one running before that is a problem. The first backup of a large
// database takes hours, and so does its first shipment over a slow connection.
const longBusy = 12 * time.Hour

// lasting returns the error of a command as it is reported to people who are not at a terminal, or nil: a lock that
// another run holds is no problem until each run has found it so for longBusy.
func (n *Notifier) lasting(ctx context.Context, err error) error {
	now := clock.Now(ctx)
	isBusy, key, since := fault.ExitCode(err) == 75, "busy "+n.Operation, now
	failed := n.update(ctx, func(r record) {
		switch at, known := r[key]; {
		case !isBusy:
			delete(r, key)
		case known && !at.After(now): // else the clock was ahead
			since = at
		default:
			delete(r, key)
			r.add(key, now)
		}
	})
	waited := now.Sub(since)
	switch {
	case !isBusy, failed != nil: // it is not known for how long
		return err
	case waited < longBusy:
		return nil
	}
	return fault.New(nil, "for %s, every run has found another one still running", waited.Round(time.Minute)).
		Because(err)
}
