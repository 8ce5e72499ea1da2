package main

import (
	"cmp"
	"context"
	"log/slog"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/nodecheck"
	"zodbrepl/cmd/zodbrepl/internal/preflight"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/notify"
	"zodbrepl/internal/notify/hook"
)

// runPreflight runs check --preflight for one database.
func runPreflight(ctx context.Context, o observed) (nodecheck.Result, error) {
	if o.Data == "" {
		return nodecheck.Result{}, fault.New(fault.Usage, "check --preflight: --data is required").
			Remedy("give the Data.fs that this host has, or will have as a standby")
	}
	n, err := o.node(ctx)
	if err != nil {
		return nodecheck.Result{}, err
	}
	connect, err := o.Connect(o.log)
	if err != nil {
		return nodecheck.Result{}, err
	}

	p := preflight.Options{Connect: connect, Warnings: configWarnings(ctx, &o.Common), Receivers: receivers(&o.Common)}
	_ = o.ReadSettings("exec", app.TextFlag(&p.Exec, "exec", "", "")) // promote and watch report an invalid setting
	_ = o.ReadSettings("accept-handover", app.BoolFlag(&p.AcceptsHandover, "accept-handover", ""))
	return preflight.Run(ctx, n, p)
}

// configWarnings returns what config check warns of for the database of the command.
func configWarnings(ctx context.Context, c *app.Common) (warnings []string) {
	if c.File == nil {
		return nil
	}
	for _, o := range c.File.Oddities(ctx) {
		if o.Storage == c.Storage && !o.Missing { // the preflight reports a missing directory where it needs one
			warnings = append(warnings, c.File.Path+": "+o.Text)
		}
	}
	return warnings
}

// receivers returns whom each command would notify about the database. The options of check replace the settings.
func receivers(o *app.Common) (all []preflight.Receivers) {
	for _, command := range app.NamesWith(app.Pings) {
		c := *o
		if err := c.ReadNotifications(command); err != nil {
			return append(all, preflight.Receivers{Err: err})
		}

		hooks := &hook.Runner{Storage: o.Storage, Data: o.Data, Repository: o.Repository, Timeout: c.HookTimeout,
			Log: slog.New(slog.DiscardHandler)}
		r := preflight.Receivers{Config: notify.Config{Operation: "check", Version: version, Terminal: true,
			Webhook: cmp.Or(o.Webhook, c.Webhook), Command: cmp.Or(o.Notify, c.Notify), Ping: cmp.Or(o.Ping, c.Ping),
			Hooks: hooks}}
		app.AdjustLimits(&r.Config)
		if o.Ping == "" {
			r.PingOf = command
		}
		all = append(all, r)
	}
	return all
}
