package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/hook"
	"zodbrepl/internal/notify"
	"zodbrepl/internal/timeout"
	"zodbrepl/transport"
)

// hookable are the commands that the operator may surround with commands of his own.
var hookable = []string{"backup", "ship", "promote", "handover", "rejoin", "recover"}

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
		for _, command := range hookable {
			s := setting{name: moment + "-" + command, options: command + ":" + moment}
			if s.name == "after-promote" {
				s.options += " watch" // which becomes the master by a handover
			}
			all = append(all, s)
		}
	}
	some := strings.Join(hookable, " ") + " watch"
	return append(all, setting{"before-replay", "watch", nil},
		setting{"after-replay", "watch", nil}, setting{"on-failure", some, nil},
		setting{"hook-timeout", some + " verify drill prune", nil})
}

func (o *hookOptions) hookFlags(command string) []cli.Flag {
	var own []cli.Flag
	switch {
	case slices.Contains(hookable, command):
		own = []cli.Flag{textFlag(&o.before, "before", "", "first run the shell `COMMAND`; if it fails, do nothing"),
			textFlag(&o.after, "after", "", "run the shell `COMMAND` at the end, also after a failure")}
	case command == "watch":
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
	if own = append(own, o.notificationFlags(command)...); own == nil {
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
		if result, err = work(); !o.mode().service { // a live backup runs it after each increment
			_ = hooks.Follow(ctx, hook.Spec{Name: "after", Operation: c.command, Command: c.after, Result: result,
				Err: err})
		}
	}
	countFailure(ctx, o, err)
	recordDamage(ctx, c, hooks.Log, err)
	// If another backup or ship is running, the next run from cron follows.
	busy := fault.ExitCode(err) == 75 && hasWord("backup ship", c.command)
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
	of, dir := hints.Operation(o.shared().command), backend.Dir(transport.LocalDir(o.shared().repository))
	if !slices.Contains(hints.Remembered, of) || dir == "" {
		return
	}
	_ = timeout.Do(ctx, timeout.Limit{Where: dir, After: reportedLimit}, func() error {
		of.HasFailed(ctx, dir, err)
		return nil
	})
}
