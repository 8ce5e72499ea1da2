package nodecheck

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/cmd/zodbrepl/internal/setup/units"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/hints"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
)

// runningRecord returns the record of the process that looks after the node. It returns an error only if this user
// may not read that: the status reports an unreadable disk.
func (n Node) runningRecord(ctx context.Context, o Options) (service.Record, error) {
	if o.Running != nil {
		return *o.Running, nil
	}
	data := n.DB.Data
	if data == "" {
		return service.Record{}, nil
	}

	r, err := timeout.Get(ctx, n.diskLimit(data), func() (service.Record, error) { return service.Read(data) }, nil)
	if errors.Is(err, fs.ErrPermission) {
		return r, fault.New(nil, "it is not known whether the service works").Because(err).
			Remedy("run the command as root, or as a user in the group of %s", fault.Quote(data))
	}
	return r, nil
}

// staleSettingsFindings warns of a process that still runs with settings that have been changed since its start.
func (n Node) staleSettingsFindings(r service.Record) []monitor.Finding {
	changed := n.changedSettings(r)
	if changed == nil {
		return nil
	}

	name := r.Command
	if r.Command == "backup" {
		name = "the live backup"
	}
	next := "restart it"
	if r.Command != "serve" {
		next += ", or replace it by the service, which takes up changes: zodbrepl init --start"
	}
	return []monitor.Finding{{Level: triage.Warning, Next: fault.Text(next),
		Text: name + " still runs with the earlier value of " + strings.Join(changed, ", ") + " in " + r.Config}}
}

// assessUnattended adds why nobody may hear of a problem, or back up the next commit. Cron and a monitoring system may
// do both, so that is a problem only if the service has stopped, and no other backups have followed.
func (n Node) assessUnattended(ctx context.Context, r *Result, running service.Record, now time.Time) {
	s := r.Status
	if running.HasNoAlert {
		r.Caveat = Caveat{Text: "the service has no alert: it reports a problem to nobody",
			Next: fault.Stepf("as root: %s", n.initStep("--mail", "ADDRESS", "--ping", "URL"))}
	}
	isMaster := s.Data != "" && s.Role != string(node.Standby) && s.InOrder()
	if running.Command != "" || !isMaster || s.Live != nil && *s.Live {
		return
	}

	const effect = ": only cron or a timer can make backups"
	limit := n.diskLimit(n.DB.Data)
	hasRun, _ := timeout.Get(ctx, limit, func() (bool, error) { return service.HasRun(n.DB.Data), nil }, nil)
	start := fault.Text("start it; under systemd: systemctl start " + units.Name(cmp.Or(n.DB.Name, "NAME")))
	switch last := s.Run(hints.Backups).Began; {
	case !hasRun:
		r.Caveat = Caveat{Text: "no service is running" + effect}
	case last.IsZero() || now.Sub(last) <= n.Limits.Age/2:
		r.Caveat = Caveat{Text: "the service is stopped" + effect, Next: start}
	default:
		r.add(monitor.Finding{Level: triage.Warning, Next: start,
			Text: "the service is stopped, and no backup has run since " + fault.Time(last.Truncate(time.Second))})
	}
}

// changedSettings returns the settings that the configuration has changed since a running command has read them.
func (n Node) changedSettings(r service.Record) (changed []string) {
	if r.Storage != n.DB.Name || !site.IsSamePath(r.Config, n.Config.File.Path) {
		return nil
	}
	now := n.Config.Digests(r.Command)
	for _, setting := range slices.Sorted(maps.Keys(r.Settings)) {
		if digest, isKnown := now[setting]; isKnown && digest != r.Settings[setting] {
			changed = append(changed, setting)
		}
	}
	return changed
}

// assessService adds why the job of the service does not work, unless the verdict has that problem already.
func (n Node) assessService(result *Result, r service.Record) {
	p := r.Problem
	hasSameStep := func(f monitor.Finding) bool { return f.Next.String() == p.Next }
	isListed := slices.ContainsFunc(result.Findings, hasSameStep)
	isExplained := p.Text == "" || isListed || !p.HasEnded && result.Level > triage.Warning

	startWatch := triage.WatchStopped.Next.Map(n.Complete).String()
	advisesWatch := func(f monitor.Finding) bool { return f.Next.String() == startWatch }
	if i := slices.IndexFunc(result.Findings, advisesWatch); i >= 0 {
		switch stopped := &result.Findings[i]; {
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
	result.add(f)
}
