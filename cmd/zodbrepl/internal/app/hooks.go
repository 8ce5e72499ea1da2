package app

import (
	"context"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/notify"
	"zodbrepl/internal/notify/hook"
	"zodbrepl/internal/sys/timeout"
)

// hookOptions are the operator's commands, and whom to notify.
type hookOptions struct {
	Before, After, onFailure                string
	BeforeReplay, AfterReplay, AfterPromote string
	Webhook, Notify, Ping                   string
	sharedPing                              *notify.SharedPing
	HookTimeout                             time.Duration
}

// hookSettings gives each hook a setting of its own: before-backup is the option --before of backup.
func hookSettings() (all []Setting) {
	for _, moment := range []string{"before", "after"} {
		for _, command := range NamesWith(Hooked) {
			all = append(all, Setting{Name: moment + "-" + command})
		}
	}
	return append(all, Setting{Name: "before-replay"}, Setting{Name: "after-replay"}, Setting{Name: "on-failure"},
		Setting{Name: "hook-timeout"})
}

func (o *hookOptions) hookFlags(is Trait) []cli.Flag {
	var own []cli.Flag
	switch {
	case is.Has(Hooked):
		own = []cli.Flag{TextFlag(&o.Before, "before", "", "first run the shell `COMMAND`; if it fails, do nothing"),
			TextFlag(&o.After, "after", "", "run the shell `COMMAND` at the end, also after a failure")}
	case is.Has(Replays):
		own = []cli.Flag{
			TextFlag(&o.BeforeReplay, "before-replay", "",
				"run the shell `COMMAND` before applying increments; if it fails, apply none"),
			TextFlag(&o.AfterReplay, "after-replay", "", "run the shell `COMMAND` after applying increments"),
			TextFlag(&o.AfterPromote, "after-promote", "",
				"run the shell `COMMAND` when this node has become the master by a handover")}
	}
	if own != nil {
		own = append(own, TextFlag(&o.onFailure, "on-failure", "", "run the shell `COMMAND` after a failure"))
	}
	if own = append(own, o.notificationFlags(is)...); own == nil {
		return nil
	}
	return append(own, TimeFlag(&o.HookTimeout, "hook-timeout", time.Minute,
		"stop each hook command after `TIME`; 0 means never"))
}

// WithHooks runs the work of a command between its hooks, and notifies of its beginning and its end.
func WithHooks(ctx context.Context, o Options, out *ui.Console, work func() (any, error)) error {
	c, hooks := o.Shared(), out.Notifier.Hooks
	finish := out.Notifier.Begin(ctx)
	var result any
	err := hooks.Before(ctx, c.Command, c.Before)
	if err == nil {
		result, err = work()
		if err = o.Advisor().Explain(err); !o.Mode().Service { // a live backup runs it after each increment
			_ = hooks.Follow(ctx, hook.Spec{Name: "after", Operation: c.Command, Command: c.After, Result: result,
				Err: err})
		}
	}
	CountFailure(ctx, o, err)
	RecordDamage(ctx, c, hooks.Log, err)
	busy := fault.ExitCode(err) == 75 && c.Is.Has(Overlaps)
	if err != nil && !busy {
		_ = hooks.Follow(ctx, hook.Spec{Name: "on-failure", Operation: c.Command, Command: c.onFailure, Result: result,
			Err: err})
	}
	finish(err, newRole(result))
	service.Send(service.Report{Role: newRole(result)})
	return err
}

// CountFailure lets the metrics count a run that has failed, unless a signal has ended it.
func CountFailure(ctx context.Context, o Options, err error) {
	if err == nil || o.Mode().Uncounted || ctx.Err() != nil {
		return
	}
	of, dir := hints.Operation(o.Shared().Command), backend.Dir(o.Shared().DB.Repository.Local())
	if !slices.Contains(hints.Remembered, of) || dir == "" {
		return
	}
	_ = timeout.Do(ctx, timeout.Limit{Where: dir, After: ReportedLimit}, func() error {
		of.HasFailed(ctx, dir, err)
		return nil
	})
}
