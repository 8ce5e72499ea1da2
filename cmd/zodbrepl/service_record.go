package main

import (
	"cmp"
	"context"
	"maps"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/sys/clock"
)

// announced makes a command that runs until it is stopped publish its settings, so that check notices a change of the
// configuration. The service needs none of that for its jobs, because it restarts them.
func announced(run func(context.Context, *app.Request) error) func(context.Context, *app.Request) error {
	return func(ctx context.Context, r *app.Request) error {
		c := r.Options.Shared()
		if !r.IsService || r.IsForSeveral() || c.File == nil || service.IsJob() {
			return run(ctx, r)
		}

		record := settingsRecord(r, c)
		publishing, stop := context.WithCancel(ctx)
		defer stop()
		go func() { // nothing waits for it: the disk may be unresponsive
			var presence service.Presence
			defer presence.Close()
			for presence.Publish(c.Data, record) != nil && clock.Sleep(publishing, time.Second) == nil {
			}
			<-publishing.Done()
		}()
		return run(ctx, r)
	}
}

// settingsRecord returns the record of the settings that a request has taken from the file for a database.
func settingsRecord(r *app.Request, c *app.Common) service.Record {
	digests, _ := c.Digests(r.Command) // the file was valid a moment ago
	maps.DeleteFunc(digests, func(setting, _ string) bool { return r.Overrides(setting) })
	return service.Record{Command: c.Command, Config: site.Absolute(c.AnyFile().Path), Storage: c.Storage,
		Settings: digests}
}

// startBackups returns the next step on a node that has become the master, or "" if the service takes it.
func startBackups(c *app.Common) string {
	if service.IsJob() || service.Runs(c.Data) {
		return ""
	}
	return "start the backups on this host (cron, zodbrepl-backup.timer or zodbrepl-live@" +
		cmp.Or(c.Storage, "NAME") + "); until they run, new commits have no copy"
}
