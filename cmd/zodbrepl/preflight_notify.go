package main

import (
	"cmp"
	"context"
	"log/slog"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/notify"
	"zodbrepl/internal/notify/hook"
	"zodbrepl/restore/monitor"
)

// tryNotifications sends a test to each receiver that any command would notify about the database, once.
func tryNotifications(ctx context.Context, o *app.Common) (found []monitor.Finding) {
	tried := map[string]bool{"": true}
	once := func(receiver string) string {
		if tried[receiver] {
			return ""
		}
		tried[receiver] = true
		return receiver
	}
	for _, command := range app.NamesWith(app.Pings) {
		c := *o
		if err := c.ReadNotifications(command); err != nil {
			return append(found, monitor.Finding{Level: triage.Critical, Text: err.Error(), Next: fault.NextStep(err)})
		}
		config := notify.Config{Operation: "check", Version: version, Terminal: true,
			Webhook: once(cmp.Or(o.Webhook, c.Webhook)), Command: once(cmp.Or(o.Notify, c.Notify)),
			Ping: once(cmp.Or(o.Ping, c.Ping)),
			Hooks: &hook.Runner{Storage: o.Storage, Data: o.Data, Repository: o.Repository, Timeout: c.HookTimeout,
				Log: slog.New(slog.DiscardHandler)}}
		app.AdjustLimits(&config)
		for _, t := range notify.New(ctx, config).Try(ctx) {
			found = append(found, trialFinding(t, command, o.Ping != ""))
		}
	}
	return found
}

// trialFinding returns the result of a test. isGiven: the ping is that of the command line, and not of a command.
func trialFinding(t notify.Trial, command string, isGiven bool) monitor.Finding {
	receiver := map[string]string{"webhook": "the webhook", "notify": "the notify command", "ping": "the ping"}[t.Way]
	if t.Way == "ping" && !isGiven {
		receiver += " of " + command
	}
	if t.Err != nil {
		return monitor.Finding{Level: triage.Critical, Text: receiver + " has failed: " + t.Err.Error(),
			Next: fault.NextStep(t.Err)}
	}
	return monitor.Finding{Level: triage.OK, Text: receiver + " has accepted a test"}
}
