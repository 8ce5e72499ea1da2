package app

import (
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/supervise"
	"zodbrepl/incremental/finding/triage"
)

// SignalGrace is the time that most commands have to end after a signal. Tests change it.
var SignalGrace = 15 * time.Second

// Supervision returns how the process of a command line is supervised.
func Supervision(args []string) supervise.Options {
	args = CommandFirst(args)
	c := CommandOf(args)
	o := supervise.Options{NoChild: c.Is.Has(Serves), Grace: time.Duration(max(c.Grace, 1)) * SignalGrace, Failure: 1}
	o.IsService = c.Is.Has(Serves)
	o.IsUnattended = o.IsService || HasWord("backup ship", c.Name)
	o.OutlivesHangUp = c.Name == "run"
	if isLive(args) { // it makes a last increment
		o.IsService = true
		// systemd accepts notifications only from the process that it has started.
		o.NoChild, o.Grace = os.Getenv("NOTIFY_SOCKET") != "", 3*SignalGrace
	}
	if c.Is.Has(PlugIn) {
		o.Failure = int(triage.Unknown)
	}
	return o
}

// isLive reports whether a command line has the --live of backup, which is no setting.
func isLive(args []string) bool {
	if !slices.ContainsFunc(args, func(arg string) bool { return strings.Contains(arg, "-live") }) {
		return false // a backup from cron is parsed only once
	}
	line, _ := Parse(args, io.Discard, io.Discard) // the command reports the error
	return slices.ContainsFunc(line.Given, func(o GivenOption) bool {
		on, _ := strconv.ParseBool(strings.Join(o.Values, ""))
		return o.Name == "live" && on
	})
}
