package app

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"slices"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/notify"
	"zodbrepl/internal/notify/hook"
	"zodbrepl/restore/handover"
	"zodbrepl/restore/rejoin"
	"zodbrepl/restore/standby"
)

func notificationSettings() []Setting {
	settings := []Setting{{"webhook", notify.CheckURL}, {"notify", nil}}
	for _, command := range NamesWith(Pings) {
		settings = append(settings, Setting{"ping-" + command, notify.CheckURL})
	}
	return settings
}

func (o *hookOptions) notificationFlags(is Trait) (flags []cli.Flag) {
	if is.Has(Notifies) {
		flags = append(flags,
			TextFlag(&o.Webhook, "webhook", "",
				"send JSON to `URL` when a problem begins, when it is resolved, and when the role changes"),
			TextFlag(&o.Notify, "notify", "",
				"run the shell `COMMAND` for the events of --webhook, for instance to send mail"))
	}
	if is.Has(Pings) {
		flags = append(flags, TextFlag(&o.Ping, "ping", "",
			"report each run to the dead man's switch at `URL`, with the protocol of healthchecks.io"))
	}
	return flags
}

// AdjustLimits may change the timeouts of hooks and notifications that have no option. Tests replace it.
var AdjustLimits = func(*notify.Config) {}

// Notifying returns a console like c that has the hooks and the notifications of a command. byCron: cron mails its
// output.
func Notifying(ctx context.Context, c ui.Console, o Options, byCron bool) *ui.Console {
	s, m := o.Shared(), o.Mode()
	config := notify.Config{Operation: s.Command, Version: programVersion, Webhook: s.Webhook, Ping: s.Ping,
		Command: s.Notify,
		Hooks: &hook.Runner{Storage: s.Storage, Data: s.Data, Repository: s.Repository, Timeout: s.HookTimeout,
			Silent: m.Plan || s.Is.Has(PlugIn)}, // its options are for tryNotifications
		Service: m.Service, NoStart: s.Is.Has(Replays), Terminal: ui.IsTerminal(c.Stderr), Cron: byCron,
		Stores: s.ReportedStores(), Shared: s.sharedPing}
	config.Finding = unclearedFinding(o, func() *slog.Logger { return config.Hooks.Log })
	if service.IsJob() { // the service speaks for it
		config.Webhook, config.Ping, config.Command = "", "", ""
	}
	if c.LogFormat == "json" {
		config.JSONLog = func(w io.Writer) slog.Handler { return ui.NewHandler(w, "json", slog.LevelWarn) }
	}
	AdjustLimits(&config)
	c.Notifier = notify.New(ctx, config)
	c.Filters = append(slices.Clip(c.Filters), c.Notifier.Handler,
		func(h slog.Handler) slog.Handler { return advising{h, o} })
	config.Hooks.Log = c.Logger()
	return &c
}

// sharePings joins the jobs that have the same dead man's switch.
func sharePings(jobs []Job) {
	byURL := map[string][]Job{}
	for _, j := range jobs {
		url := j.Options.Shared().Ping
		byURL[url] = append(byURL[url], j)
	}
	for url, sharing := range byURL {
		if url == "" || len(sharing) == 1 {
			continue
		}
		shared := &notify.SharedPing{}
		for _, j := range sharing {
			if err := cmp.Or(j.Unresolved, j.Invalid); err != nil {
				shared.Skipped = err
			} else {
				shared.Databases++
			}
			j.Options.Shared().sharedPing = shared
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
