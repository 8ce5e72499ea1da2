package main

import (
	"context"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"zodbrepl/internal/supervise"
	"zodbrepl/internal/timeout"
	"zodbrepl/restore/monitor"
)

// signalGrace is the time that most commands have to end after a signal. Tests change it.
var signalGrace = 15 * time.Second

// supervision returns how the process of a command line is supervised.
func supervision(args []string) supervise.Options {
	args = commandFirst(args)
	c := commandOf(args)
	o := supervise.Options{NoChild: c.is.has(serves), Grace: time.Duration(max(c.grace, 1)) * signalGrace, Failure: 1}
	if isLive(args) { // it makes a last increment
		// systemd accepts notifications only from the process that it has started.
		o.NoChild, o.Grace = os.Getenv("NOTIFY_SOCKET") != "", 3*signalGrace
	}
	if c.is.has(plugIn) {
		o.Failure = int(monitor.Unknown)
	}
	return o
}

// isLive reports whether a command line has the --live of backup, which is no setting.
func isLive(args []string) bool {
	if !slices.ContainsFunc(args, func(arg string) bool { return strings.Contains(arg, "-live") }) {
		return false // a backup from cron is parsed only once
	}
	line, _ := parse(args, io.Discard, io.Discard) // the command reports the error
	return slices.ContainsFunc(line.given, func(o givenOption) bool {
		on, _ := strconv.ParseBool(strings.Join(o.values, ""))
		return o.name == "live" && on
	})
}

// interruptible returns the result of do, or the error of ctx if a signal arrives while do waits, as it does for a
// file that is a FIFO. do must be safe to abandon.
func interruptible[T any](ctx context.Context, do func() (T, error)) (T, error) {
	return timeout.Get(ctx, timeout.Limit{}, do, nil)
}
