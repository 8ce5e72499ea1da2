package main

import (
	"context"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/hook"
	"zodbrepl/internal/notify"
	"zodbrepl/internal/timeout"
)

// hookOptions are the operator's commands, and whom to notify.
type hookOptions struct {
	before, after, onFailure                string
	beforeReplay, afterReplay, afterPromote string
	webhook, notify, ping                   string
	sharedPing                              *notify.SharedPing
	hookTimeout                             time.Duration
}

// hookSettings gives each hook a setting of its own: before-backup is the option --before of backup.
func hookSettings() (all []setting) {
	for _, moment := range []string{"before", "after"} {
		for _, command := range namesWith(hooked) {
			all = append(all, setting{name: moment + "-" + command})
		}
	}
	return append(all, setting{name: "before-replay"}, setting{name: "after-replay"}, setting{name: "on-failure"},
		setting{name: "hook-timeout"})
}

func (o *hookOptions) hookFlags(is trait) []cli.Flag {
	var own []cli.Flag
	switch {
	case is.has(hooked):
		own = []cli.Flag{textFlag(&o.before, "before", "", "first run the shell `COMMAND`; if it fails, do nothing"),
			textFlag(&o.after, "after", "", "run the shell `COMMAND` at the end, also after a failure")}
	case is.has(replays):
		own = []cli.Flag{
			textFlag(&o.beforeReplay, "before-replay", "",
				"run the shell `COMMAND` before applying increments; if it fails, apply none"),
			textFlag(&o.afterReplay, "after-replay", "", "run the shell `COMMAND` after applying increments"),
			textFlag(&o.afterPromote, "after-promote", "",
				"run the shell `COMMAND` when this node has become the master by a handover")}
	}
	if own != nil {
		own = append(own, textFlag(&o.onFailure, "on-failure", "", "run the shell `COMMAND` after a failure"))
	}
	if own = append(own, o.notificationFlags(is)...); own == nil {
		return nil
	}
	return append(own, timeFlag(&o.hookTimeout, "hook-timeout", time.Minute,
		"stop each hook command after `TIME`; 0 means never"))
}

// withHooks runs the work of a command between its hooks, and notifies of its beginning and its end.
func withHooks(ctx context.Context, o options, out *console, work func() (any, error)) error {
	c, hooks := o.shared(), out.notifier.Hooks
	finish := out.notifier.Begin(ctx)
	warnOfSkippedHooks(o, out)
	var result any
	err := hooks.Before(ctx, c.command, c.before)
	if err == nil {
		result, err = work()
		if err = o.advisor().explain(err); !o.mode().service { // a live backup runs it after each increment
			_ = hooks.Follow(ctx, hook.Spec{Name: "after", Operation: c.command, Command: c.after, Result: result,
				Err: err})
		}
	}
	countFailure(ctx, o, err)
	recordDamage(ctx, c, hooks.Log, err)
	busy := fault.ExitCode(err) == 75 && c.is.has(overlaps)
	if err != nil && !busy {
		_ = hooks.Follow(ctx, hook.Spec{Name: "on-failure", Operation: c.command, Command: c.onFailure, Result: result,
			Err: err})
	}
	finish(err, newRole(result))
	return err
}

// countFailure lets the metrics count a run that has failed, unless a signal has ended it.
func countFailure(ctx context.Context, o options, err error) {
	if err == nil || o.mode().uncounted || ctx.Err() != nil {
		return
	}
	of, dir := hints.Operation(o.shared().command), backend.Dir(o.shared().db.Repository.Local())
	if !slices.Contains(hints.Remembered, of) || dir == "" {
		return
	}
	_ = timeout.Do(ctx, timeout.Limit{Where: dir, After: reportedLimit}, func() error {
		of.HasFailed(ctx, dir, err)
		return nil
	})
}
