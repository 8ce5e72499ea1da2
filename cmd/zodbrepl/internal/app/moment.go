package app

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/filestorage"
	"zodbrepl/filestorage/moment"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/timezone"
	"zodbrepl/internal/text/plain"
)

// AtFlag returns the option --at. withoutIt completes the sentence "Without it, ...".
func AtFlag(p *string, withoutIt string) cli.Flag {
	return TextFlag(p, "at", "", "the `MOMENT`: a tid; a time such as \"2024-03-01 10:30 CET\", \"yesterday 14:00\" "+
		"or \"2 hours ago\", by default in time-zone; name:NAME; latest; or before:MOMENT. "+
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
	if v := m.value; m.err == nil && v.Relative {
		c.ExactAt = v.String()
	}
	return m.value, m.err
}

// ParseAt parses a value of --at. If its zone is in doubt, ParseAt asks a person, or else refuses it. It also refuses
// a time that is still to come, which is often one of another zone.
func ParseAt(ctx context.Context, at string, out *ui.Console) (v moment.Value, err error) {
	now := HostNow(ctx)
	v, err = moment.Parse(at, now)
	if readings := moment.ZoneReadings(err); readings != nil && mayAsk(out) {
		v, err = askZone(ctx, at, readings, &plain.Writer{W: withoutHead(out.Stdout)})
	}
	switch {
	case err != nil:
		return v, err
	case IsFuture(v.Start, now):
		return v, stillToCome("--at", at, now).Remedy("%s\nfor the newest recovery point, give --at latest", checkZone)
	}
	return v, refuseEarlierDay("--at", at, v, now)
}

// IsFuture reports whether a time is still to come by more than the clocks of two hosts differ.
func IsFuture(t, now time.Time) bool { return t.Sub(now) > time.Minute }

const checkZone = "check the time and its zone, and the clock of this host"

func stillToCome(option, text string, now time.Time) *fault.Error {
	now = now.In(timezone.SiteOr(now.Location()))
	return fault.New(fault.Usage, "%s %q is still to come: it is now %s", option, text,
		now.Format("2006-01-02 15:04:05 MST")).Keeping("nothing was written")
}

// refuseEarlierDay returns an error if a time would be that of an earlier day only because it has not come today.
func refuseEarlierDay(option, text string, v moment.Value, now time.Time) error {
	if !v.NotYetToday {
		return nil
	}
	return stillToCome(option, text, now).Remedy("%s\nif you mean %s, give %s %s", checkZone,
		v.Start.Format("Monday, 2 January 2006"), option, v.String())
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

// askZone lets a person choose a reading of a time without a zone. There is no default: Enter is typed too easily.
func askZone(ctx context.Context, text string, readings []moment.Value, w io.Writer) (moment.Value, error) {
	plain.Fprintf(w, "%q has no time zone, and this host is not in UTC. It may mean:\n", text)
	plain.Fprintf(w, "%4d  %s\n", 1, readings[0].Reading(time.Local))
	for i, v := range readings[1:] {
		plain.Fprintf(w, "%4d  %s, the time of this host\n", i+2, v.Reading(time.UTC))
	}
	for in := bufio.NewReader(os.Stdin); ; {
		answer, err := ui.ReadLine(ctx, in, w, "Which time do you mean? Type its number:",
			fmt.Sprintf("give the time with its zone: --at %s or --at %s", readings[0], readings[1]))
		if err != nil {
			return moment.Value{}, err
		}
		if i, err := strconv.Atoi(answer); err == nil && i >= 1 && i <= len(readings) {
			v := readings[i-1]
			v.Relative = true // the text alone does not have the answer
			return v, nil
		}
	}
}

// ParseEnd parses the value of an option that takes the tid or the time at which a period ends. from is the beginning
// of the period, or 0.
func ParseEnd(option, text string, from filestorage.TID, now time.Time) (moment.Value, error) {
	v, err := moment.ParseEnd(text, from, now)
	if err != nil {
		return v, err
	}
	return v, refuseEarlierDay(option, text, v, now)
}
