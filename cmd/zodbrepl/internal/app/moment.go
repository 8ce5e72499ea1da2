package app

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/filestorage"
	"zodbrepl/filestorage/moment"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/timezone"
	"zodbrepl/internal/text/plain"
)

// AtFlag returns the option --at. withoutIt completes the sentence "Without it, ...".
func AtFlag(p *string, withoutIt string) cli.Flag {
	return TextFlag(p, "at", "", "the `MOMENT`: a tid; a time such as \"2024-03-01 10:30 CET\", \"yesterday 14:00\" "+
		"or \"2 hours ago\", by default in time-zone or UTC; name:NAME; latest; or before:MOMENT. "+
		"Without it, "+withoutIt)
}

// HostNow returns the current time in the zone of this host.
func HostNow(ctx context.Context) time.Time { return clock.Now(ctx).Local() }

// sharedMoment is the value of --at for all databases of a command line: "2 hours ago" is the same time for each, and
// a question is asked once.
type sharedMoment struct {
	once  sync.Once
	value moment.Value
	err   error
}

// ReadMoment parses a value of --at, of which "" is the newest moment. It settles the zone of a time that has none.
func (c *Common) ReadMoment(ctx context.Context, at string, out *ui.Console) (moment.Value, error) {
	m := c.moment
	if m == nil {
		m = &sharedMoment{}
	}
	m.once.Do(func() {
		if m.value = (moment.Value{Latest: true}); at != "" {
			m.value, m.err = ParseAt(ctx, at, out)
		}
	})
	if v := m.value; m.err == nil && (v.Relative || len(v.Local) > 0) {
		c.ExactAt = v.String()
	}
	return m.value, m.err
}

// ParseAt parses a value of --at. If its zone is in doubt, ParseAt asks a person, or else logs a warning.
func ParseAt(ctx context.Context, at string, out *ui.Console) (v moment.Value, err error) {
	now := HostNow(ctx)
	v, err = moment.Parse(at, now)
	switch {
	case err != nil:
		return v, err
	case len(v.Local) > 0 && mayAsk(out):
		return askZone(ctx, at, v, &plain.Writer{W: withoutHead(out.Stdout)})
	}
	warnOfReadings(out.Logger(), "--at", v)
	if zone := timezone.SiteOr(nil); zone != nil && v.Start.After(now) {
		out.Logger().Warn("that time is still to come, so it selects the newest recovery point",
			"reason", "--at means "+v.Reading(zone))
	}
	return v, nil
}

// mayAsk reports whether a person can answer a question. A job in the background would be stopped by reading.
func mayAsk(out *ui.Console) bool {
	if out.JSON || !ui.IsTerminal(os.Stdin) || !ui.IsTerminal(out.Stdout) {
		return false
	}
	foreground, err := unix.IoctlGetInt(int(os.Stdin.Fd()), unix.TIOCGPGRP)
	return err != nil || foreground == unix.Getpgrp()
}

// withoutHead returns the standard output of all databases, which is never held back.
func withoutHead(w io.Writer) io.Writer {
	if h, ok := w.(*headed); ok {
		return h.Writer
	}
	return w
}

// warnOfReadings logs how a time was read, if a person may have meant another one.
func warnOfReadings(log *slog.Logger, option string, v moment.Value) {
	var others, values []string
	for _, local := range v.Local {
		others, values = append(others, local.Reading(time.UTC)), append(values, option+" "+local.String())
	}
	switch {
	case others != nil:
		log.Warn("a time without a zone is UTC, and this host is in another zone",
			"reason", fmt.Sprintf("%s means %s, not %s", option, v.Reading(time.Local), strings.Join(others, " or ")),
			"next", fmt.Sprintf("for the time of this host, give %s; for UTC without this warning, %s %s",
				strings.Join(values, " or "), option, v))
	case v.Yesterday:
		log.Warn("that time is still to come today, so it is one of yesterday",
			"reason", fmt.Sprintf("%s means %s", option, v.Reading(time.Local)))
	}
}

// askZone lets a person choose a reading of a time without a zone. There is no default: Enter is typed too easily.
func askZone(ctx context.Context, text string, utc moment.Value, w io.Writer) (moment.Value, error) {
	readings := append([]moment.Value{utc}, utc.Local...)
	plain.Fprintf(w, "%q has no time zone, and this host is not in UTC. It may mean:\n", text)
	plain.Fprintf(w, "%4d  %s\n", 1, utc.Reading(time.Local))
	for i, v := range utc.Local {
		plain.Fprintf(w, "%4d  %s, the time of this host\n", i+2, v.Reading(time.UTC))
	}
	for in := bufio.NewReader(os.Stdin); ; {
		answer, err := ui.ReadLine(ctx, in, w, "Which time do you mean? Type its number:",
			fmt.Sprintf("give the time with its zone: --at %s or --at %s", utc, utc.Local[0]))
		if err != nil {
			return utc, err
		}
		if i, err := strconv.Atoi(answer); err == nil && i >= 1 && i <= len(readings) {
			v := readings[i-1]
			v.Relative = true // the text alone does not have the answer
			return v, nil
		}
	}
}

// ParseStart parses the value of an option that takes the tid or the time at which a period begins.
func ParseStart(option, text string, now time.Time, log *slog.Logger) (moment.Value, error) {
	v, err := moment.ParseStart(text, now)
	if err == nil {
		warnOfReadings(log, option, v)
	}
	return v, err
}

// ParseEnd parses the value of an option that takes the tid or the time at which a period ends. from is the beginning
// of the period, or 0.
func ParseEnd(option, text string, from filestorage.TID, now time.Time, log *slog.Logger) (moment.Value, error) {
	v, err := moment.ParseEnd(text, from, now)
	if err == nil {
		warnOfReadings(log, option, v)
	}
	return v, err
}
