package main

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/render"
	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/cmd/zodbrepl/internal/setup/units"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/hints"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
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
		assessService(v, running, o.Advisor().Complete)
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
		addFinding(v, monitor.Finding{Level: triage.Warning, Next: fault.Text(next),
			Text: name + " still runs with the earlier value of " + strings.Join(changed, ", ") + " in " + r.Config})
	}
}

// assessUnattended adds why nobody may hear of a problem, or back up the next commit. Cron and a monitoring system may
// do both, so that is a problem only if the service has stopped, and no other backups have followed.
func (o observed) assessUnattended(ctx context.Context, r *render.Checked, running service.Record, now time.Time) {
	s := r.Status
	if running.HasNoAlert {
		r.Caveat = render.Caveat{Text: "the service has no alert: it reports a problem to nobody",
			Next: fault.Stepf("as root: %s", o.initStep("--mail", "ADDRESS", "--ping", "URL"))}
	}
	isMaster := s.Data != "" && s.Role != string(node.Standby) && s.InOrder()
	if running.Command != "" || !isMaster || s.Live != nil && *s.Live {
		return
	}

	const effect = ": only cron or a timer can make backups"
	limit := app.Briefly(o.Data)
	hasRun, _ := timeout.Get(ctx, limit, func() (bool, error) { return service.HasRun(o.Data), nil }, nil)
	start := fault.Text("start it; under systemd: systemctl start " + units.Name(cmp.Or(o.Storage, "NAME")))
	switch last := s.Run(hints.Backups).Began; {
	case !hasRun:
		r.Caveat = render.Caveat{Text: "no service is running" + effect}
	case last.IsZero() || now.Sub(last) <= o.maxAge/2:
		r.Caveat = render.Caveat{Text: "the service is stopped" + effect, Next: start}
	default:
		addFinding(&r.Verdict, monitor.Finding{Level: triage.Warning, Next: start,
			Text: "the service is stopped, and no backup has run since " + fault.Time(last.Truncate(time.Second))})
	}
}

// initStep returns a command line of init for the configuration of the node.
func (o observed) initStep(args ...any) fault.Command {
	if config := o.Advisor().Config; config != "" {
		args = append(args, "-o", config)
	}
	return fault.Run("init", args...)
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

// assessService adds why the job of the service does not work, unless the verdict has that problem already.
func assessService(v *monitor.Verdict, r service.Record, complete func(fault.Command) fault.Command) {
	p, startWatch := r.Problem, triage.WatchStopped.Next.Map(complete).String()
	isListed := slices.ContainsFunc(v.Findings, func(f monitor.Finding) bool { return f.Next.String() == p.Next })
	isExplained := p.Text == "" || isListed || !p.HasEnded && v.Level > triage.Warning

	advisesWatch := func(f monitor.Finding) bool { return f.Next.String() == startWatch }
	if i := slices.IndexFunc(v.Findings, advisesWatch); i >= 0 {
		switch stopped := &v.Findings[i]; {
		case r.IsPaused:
			stopped.Next = fault.Text("wait for the command that has paused the service")
		case p.Text != "":
			stopped.Next = fault.Text("solve the other problems; the service then starts watch by itself")
		default:
			stopped.Next = fault.Text("wait a moment: the service starts watch by itself")
		}
	}
	if isExplained {
		return
	}

	f := monitor.Finding{Level: triage.Critical, Text: "the service has a problem: " + p.Text,
		Next: fault.Text(cmp.Or(p.Next, "check its log messages"))}
	if p.IsBusy {
		f.Level = triage.Warning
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
