package main

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/health/triage"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/monitor"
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

// runningRecord returns the record of the process that looks after the node. The status reports an unreadable disk.
func (o observed) runningRecord(ctx context.Context) service.Record {
	if o.Data == "" {
		return service.Record{}
	}
	r, _ := timeout.Get(ctx, app.Briefly(o.Data), func() (service.Record, error) { return service.Read(o.Data) }, nil)
	return r
}

// assessRunning adds the problems of the process that looks after the node to a verdict, and those of this one.
func (o observed) assessRunning(v *monitor.Verdict, running service.Record) {
	if running.Command == service.Command {
		assessService(v, running)
	}
	for _, r := range []service.Record{running, o.startedWith} {
		changed := o.changedSettings(r)
		if changed == nil {
			continue
		}
		name, next := r.Command, "restart it"
		if r.Command == "backup" {
			name = "the live backup"
		}
		if r.Command != "serve" {
			next += ", or replace it by the service, which takes up changes: zodbrepl init --start"
		}
		addFinding(v, monitor.Finding{Level: monitor.Warning, Next: next,
			Text: name + " still runs with the earlier value of " + strings.Join(changed, ", ") + " in " + r.Config})
	}
}

// changedSettings returns the settings that the configuration has changed since a running command has read them.
func (o observed) changedSettings(r service.Record) (changed []string) {
	command := app.FindCommand(r.Command)
	if command == nil || o.File == nil || r.Storage != o.Storage || !site.IsSamePath(r.Config, o.File.Path) {
		return nil
	}
	now, _ := o.Digests(command) // the command has read the file a moment ago
	for _, setting := range slices.Sorted(maps.Keys(r.Settings)) {
		if digest, isKnown := now[setting]; isKnown && digest != r.Settings[setting] {
			changed = append(changed, setting)
		}
	}
	return changed
}

// assessService adds why the job of the service does not work, unless the verdict has a problem that explains it.
func assessService(v *monitor.Verdict, r service.Record) {
	p := r.Problem
	isStopped := func(f monitor.Finding) bool { return f.Next == triage.WatchStopped.Next.String() }
	if i := slices.IndexFunc(v.Findings, isStopped); i >= 0 {
		stopped := &v.Findings[i]
		switch {
		case r.IsPaused:
			stopped.Next = "wait for the command that has paused the service"
		case i > 0:
			stopped.Next = "solve the problem above; the service then starts watch by itself"
		case p.Text != "":
			stopped.Text, stopped.Next = "this standby is not updated: "+p.Text, p.Next
			v.Summary = stopped.Text
		default:
			stopped.Next = "wait a moment: the service starts watch by itself"
		}
	}

	isExplained := v.Level == monitor.Critical || v.Level == monitor.Unknown && !p.HasEnded
	if p.Text == "" || isExplained {
		return
	}
	f := monitor.Finding{Level: monitor.Critical, Text: "the service has a problem: " + p.Text,
		Next: cmp.Or(p.Next, "check its log messages")}
	if p.IsBusy {
		f.Level = monitor.Warning
	}
	addFinding(v, f)
}

func addFinding(v *monitor.Verdict, f monitor.Finding) {
	v.Findings = append(v.Findings, f)
	slices.SortStableFunc(v.Findings, func(a, b monitor.Finding) int { return triage.Graver(a.Level, b.Level) })
	v.Level, v.Summary = v.Findings[0].Level, v.Findings[0].Text
}

// startBackups returns the next step on a node that has become the master, or "" if the service takes it.
func startBackups(c *app.Common) string {
	if service.IsJob() || service.Runs(c.Data) {
		return ""
	}
	return "start the backups on this host (cron, zodbrepl-backup.timer or zodbrepl-live@" +
		cmp.Or(c.Storage, "NAME") + "); until they run, new commits have no copy"
}
