package notify

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/notify/hook"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/nodename"
	"zodbrepl/internal/text/plain"
)

// Notification is the JSON document that a webhook and a command of the operator get.
type Notification struct {
	Event      string    `json:"event"`
	Summary    string    `json:"summary"`
	Text       string    `json:"text"` // a chat server shows it
	Operation  string    `json:"operation"`
	Host       string    `json:"host"`
	Storage    string    `json:"storage,omitempty"`
	Data       string    `json:"data,omitempty"`
	Repository string    `json:"repository,omitempty"`
	ExitCode   int       `json:"exit_code"`
	Problem    string    `json:"problem,omitempty"`
	Next       string    `json:"remedy,omitempty"`
	Warnings   []string  `json:"warnings,omitempty"`
	At         time.Time `json:"notified_at"`
}

// news is the outcome of a run, or the present state of a service.
type news struct {
	operation string
	err       error // nil: it has succeeded
	finding   error // see Config.Finding; nil if there is an err
	warnings  []report
	role      string // the new one as a sentence, "" if it is the same

	// isComplete: these are all problems that last, so the end of the warnings is news too. err sums the errors up.
	isComplete bool
	errors     []report
}

// failure returns the error or the finding, nil if all is well.
func (w news) failure() error { return cmp.Or(w.err, w.finding) }

// problems returns the warnings and the failure.
func (w news) problems() []report {
	err := w.failure()
	if err == nil || w.isComplete {
		return slices.Concat(w.warnings, w.errors)
	}
	return append(slices.Clip(w.warnings), report{anError, fault.IdentityOf(err), err.Error()})
}

// event returns what is to be reported after the reports in the record, "" for nothing.
func (w news) event(way string, r record) (event string, warnings []string) {
	for _, p := range w.problems() {
		switch _, known := r[r.keyOf(way, w.operation, p)]; {
		case known:
		case p.severity == anError:
			event = "failure"
		default:
			warnings = append(warnings, p.text)
		}
	}
	switch {
	case event != "":
	case w.role != "":
		event = "role"
	case w.failure() == nil && r.has(prefix(way, w.operation, anError)):
		event = "recovery"
	case len(warnings) > 0:
		event = "warning"
	case w.isComplete && len(w.problems()) == 0 && r.has(prefix(way, w.operation, aWarning)):
		event = "recovery"
	}
	return event, warnings
}

// verb returns the end of the summary of an event. warnings are the new ones.
func (w news) verb(event string, warnings []string) string {
	headline := func(text string) string {
		first, _, _ := strings.Cut(text, "\n")
		return fmt.Sprintf("reports %.200s", plain.Line(first))
	}
	switch {
	case w.isComplete && event == "failure":
		return headline(w.errors[0].text)
	case w.isComplete && event == "warning":
		return headline(warnings[0])
	case w.isComplete && len(w.warnings) > 0:
		return "reports only warnings now"
	case w.isComplete:
		return "is OK again"
	case event == "failure" && w.err == nil:
		return "works, but a finding is not cleared"
	}
	return map[string]string{"failure": "has failed", "role": w.role, "recovery": "works again", "warning": "warns",
		"test": "sends this test"}[event]
}

// explanation returns the lines about the failure.
func (w news) explanation() (lines []string) {
	if !w.isComplete {
		return []string{fault.Explain(w.failure())}
	}
	for _, e := range w.errors {
		lines = append(lines, e.text)
	}
	return lines
}

// delivery is the outcome of publish for one way.
type delivery struct {
	way  string
	sent bool   // or there was nothing to send
	late []news // the roles of earlier runs that were sent
}

// ways returns those by which publish sends.
func (n *Notifier) ways() (ways []string) {
	if n.Webhook != "" {
		ways = append(ways, byWebhook)
	}
	if n.Command != "" {
		ways = append(ways, byCommand)
	}
	return ways
}

// publish sends what is new to the webhook and the command. What could not be sent is new again for the next run.
func (n *Notifier) publish(ctx context.Context, what news) {
	var ways []*delivery
	for _, way := range n.ways() {
		ways = append(ways, &delivery{way: way})
	}
	if ways == nil {
		return
	}
	before := n.read(ctx)
	var all sync.WaitGroup
	for _, d := range ways {
		roles := before.unsent(d.way)
		event, warnings := what.event(d.way, before)
		all.Go(func() {
			for _, role := range roles {
				if n.send(ctx, d.way, role, "role", nil) == nil {
					d.late = append(d.late, role)
				}
			}
			d.sent = event == "" || n.send(ctx, d.way, what, event, warnings) == nil
		})
	}
	all.Wait()
	now := clock.Now(ctx)
	err := n.update(ctx, func(r record) {
		for _, d := range ways {
			d.enter(r, what, now)
		}
	})
	if err != nil {
		n.Hooks.Log.Warn("cannot record the notifications, so each run sends them again", "err", err)
	}
}

// enter adds a delivery to the record.
func (d *delivery) enter(r record, what news, now time.Time) {
	for _, role := range d.late {
		delete(r, unsentKey(d.way, role))
	}
	if !d.sent {
		if what.role != "" { // only this run knows it
			r.add(unsentKey(d.way, what), now)
		}
		return
	}
	var seen []string
	for _, p := range what.problems() {
		key := r.keyOf(d.way, what.operation, p)
		if _, known := r[key]; !known {
			r.add(key, now)
		}
		seen = append(seen, key)
	}
	if what.err == nil {
		r.settle(d.way, what.operation, seen)
	}
}

// send sends a notification, and logs the error that it returns.
func (n *Notifier) send(ctx context.Context, way string, what news, event string, warnings []string) error {
	host, _ := nodename.Get(ctx)
	doc := Notification{Event: event, Operation: what.operation, Host: host, Storage: n.Hooks.Storage,
		Data: n.Hooks.Data, Repository: plain.WithoutPassword(n.Hooks.Repository),
		Summary:  n.subject(what.operation) + " on " + host + " " + what.verb(event, warnings),
		ExitCode: fault.ExitCode(what.err), Warnings: warnings, At: time.Now().UTC()}
	lines := append([]string{doc.Summary}, warnings...)
	if event == "failure" {
		doc.Problem, doc.Next = what.failure().Error(), fault.Advice(what.failure()).String()
		lines = slices.Insert(lines, 1, what.explanation()...)
	}
	doc.Text = strings.Join(lines, "\n")
	if way == byCommand {
		return n.Hooks.Follow(ctx, hook.Spec{Name: byCommand, Operation: what.operation, Command: n.Command,
			Result: doc, Err: what.err})
	}
	doc.Text = forChat(doc.Text)
	body, err := json.Marshal(doc)
	if err != nil {
		return err
	}
	return n.post(ctx, way, n.Webhook, "application/json", body)
}
