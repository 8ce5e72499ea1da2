package preflight

import (
	"context"

	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/notify"
	"zodbrepl/restore/monitor"
)

// Receivers are those whom one command would notify.
type Receivers struct {
	Config notify.Config
	PingOf string // the command whose setting has Config.Ping; "": the command line has it
	Err    error  // why the settings cannot be read; the other fields are then zero
}

// tryNotifications sends one test to each receiver, although several commands may have it.
func tryNotifications(ctx context.Context, all []Receivers) (found []monitor.Finding) {
	tried := map[string]bool{"": true}
	once := func(receiver string) string {
		if tried[receiver] {
			return ""
		}
		tried[receiver] = true
		return receiver
	}

	for _, r := range all {
		if r.Err != nil {
			f := monitor.Finding{Level: triage.Critical, Text: r.Err.Error(), Next: fault.NextStep(r.Err)}
			return append(found, f)
		}
		config := r.Config
		config.Webhook = once(config.Webhook)
		config.Command = once(config.Command)
		config.Ping = once(config.Ping)
		for _, t := range notify.New(ctx, config).Try(ctx) {
			found = append(found, trialFinding(t, r.PingOf))
		}
	}
	return found
}

// trialFinding returns the result of a test.
func trialFinding(t notify.Trial, pingOf string) monitor.Finding {
	receiver := map[string]string{"webhook": "the webhook", "notify": "the notify command", "ping": "the ping"}[t.Way]
	if t.Way == "ping" && pingOf != "" {
		receiver += " of " + pingOf
	}
	if t.Err != nil {
		return monitor.Finding{Level: triage.Critical, Text: receiver + " has failed: " + t.Err.Error(),
			Next: fault.NextStep(t.Err)}
	}
	return monitor.Finding{Level: triage.OK, Text: receiver + " has accepted a test"}
}
