package main

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"slices"

	"github.com/urfave/cli/v2"

	"zodbrepl/internal/hook"
	"zodbrepl/internal/notify"
	"zodbrepl/restore/handover"
	"zodbrepl/restore/rejoin"
	"zodbrepl/restore/standby"
)

func notificationSettings() []setting {
	settings := []setting{{"webhook", notify.CheckURL}, {"notify", nil}}
	for _, command := range namesWith(pings) {
		settings = append(settings, setting{"ping-" + command, notify.CheckURL})
	}
	return settings
}

func (o *hookOptions) notificationFlags(is trait) (flags []cli.Flag) {
	if is.has(notifies) {
		flags = append(flags,
			textFlag(&o.webhook, "webhook", "",
				"send JSON to `URL` when a problem begins, when it is resolved, and when the role changes"),
			textFlag(&o.notify, "notify", "",
				"run the shell `COMMAND` for the events of --webhook, for instance to send mail"))
	}
	if is.has(pings) {
		flags = append(flags, textFlag(&o.ping, "ping", "",
			"report each run to the dead man's switch at `URL`, with the protocol of healthchecks.io"))
	}
	return flags
}

// adjustLimits may change the timeouts of hooks and notifications that have no option. Tests replace it.
var adjustLimits = func(*notify.Config) {}

// notifying returns a console like c that has the hooks and the notifications of a command. byCron: cron mails its
// output.
func (c console) notifying(ctx context.Context, o options, byCron bool) *console {
	s, m := o.shared(), o.mode()
	config := notify.Config{Operation: s.command, Version: version, Webhook: s.webhook, Ping: s.ping,
		Command: s.notify,
		Hooks: &hook.Runner{Storage: s.storage, Data: s.data, Repository: s.repository, Timeout: s.hookTimeout,
			Silent: m.plan || s.is.has(plugIn)}, // its options are for tryNotifications
		Service: m.service, NoStart: s.is.has(replays), Terminal: isTerminal(c.stderr), Cron: byCron,
		Stores: s.reportedStores(), Shared: s.sharedPing}
	config.Finding = unclearedFinding(o, func() *slog.Logger { return config.Hooks.Log })
	if c.logFormat == "json" {
		config.JSONLog = func(w io.Writer) slog.Handler { return newHandler(w, "json", slog.LevelWarn) }
	}
	adjustLimits(&config)
	c.notifier = notify.New(ctx, config)
	c.filters = append(slices.Clip(c.filters), c.notifier.Handler,
		func(h slog.Handler) slog.Handler { return advising{h, o} })
	config.Hooks.Log = c.logger()
	return &c
}

// sharePings joins the jobs that have the same dead man's switch.
func sharePings(jobs []job) {
	byURL := map[string][]job{}
	for _, j := range jobs {
		url := j.options.shared().ping
		byURL[url] = append(byURL[url], j)
	}
	for url, sharing := range byURL {
		if url == "" || len(sharing) == 1 {
			continue
		}
		shared := &notify.SharedPing{}
		for _, j := range sharing {
			if err := cmp.Or(j.unresolved, j.invalid); err != nil {
				shared.Skipped = err
			} else {
				shared.Databases++
			}
			j.options.shared().sharedPing = shared
		}
	}
}

// newRole returns the role that a command has given to this node, "" if that is no news.
func newRole(result any) string {
	const master = "has made this node the master"
	switch r := result.(type) {
	case standby.PromoteResult:
		if !r.Already {
			return master
		}
	case standby.WatchResult:
		if r.TookOver {
			return master
		}
	case handover.Result:
		if r.State == handover.HandedOver && !r.Already {
			return "has made " + r.Successor + " the master in place of this node"
		}
	case rejoin.Result:
		if r.Way != rejoin.Nothing {
			return "has made this node a standby"
		}
	}
	return ""
}
