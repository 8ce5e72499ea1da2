package page

import (
	"strings"
	"time"
	"unicode/utf8"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/timezone"
	"zodbrepl/internal/text/plain"
	"zodbrepl/internal/text/units"
)

// maxText is the size to which the page cuts a text of others. The message of an error is shorter.
const maxText = 1000

// clip makes a text of others fit to be shown. The template escapes it.
func clip(s string) string {
	if len(s) > maxText {
		n := maxText
		for n > 0 && !utf8.RuneStart(s[n]) {
			n--
		}
		s = s[:n] + "…"
	}
	return plain.Line(s)
}

// line is clip for a text of several lines, which may have the URL of a request.
func line(s string) string { return clip(plain.WithoutPassword(strings.Join(strings.Fields(s), " "))) }

// message is clip for a message of zodbrepl, whose times it shows in the zone of the page.
func message(s string) string { return clip(fault.ReplaceTimes(s, dated)) }

func messages(all []string) (shown []string) {
	for _, s := range all {
		shown = append(shown, message(s))
	}
	return shown
}

// errorText is message for an error, which may have several lines and a URL.
func errorText(err error) string { return line(fault.ReplaceTimes(err.Error(), dated)) }

// zone returns the zone of all times on the page: the one in which --at and the search read a time without a zone.
func zone() *time.Location { return timezone.SiteOr(time.UTC) }

// Moment is a time that is shown at another one.
type Moment struct {
	time.Time
	Now time.Time
}

// Exact returns the time with its date, its seconds and its zone.
func (m Moment) Exact() string { return dated(m.Time) }

// String returns as much of the time as is needed to understand it.
func (m Moment) String() string {
	t, now := m.In(zone()), m.Now.In(zone())
	switch {
	case m.IsZero():
		return "never"
	case now.Sub(t).Abs() < 12*time.Hour || t.Format(time.DateOnly) == now.Format(time.DateOnly):
		return t.Format("15:04")
	case now.Sub(t).Abs() < 300*day:
		return t.Format("2 Jan 15:04")
	}
	return t.Format("2 Jan 2006")
}

// Seconds returns the time with its seconds and its zone, and with its date unless that is today's.
func (m Moment) Seconds() string {
	if m.Text(time.DateOnly) != m.Now.In(zone()).Format(time.DateOnly) {
		return dated(m.Time)
	}
	return m.Text(time.TimeOnly + " MST")
}

// Text returns the time in a layout.
func (m Moment) Text(layout string) string { return m.In(zone()).Format(layout) }

// Offset returns the seconds that the zone of the page is east of UTC.
func (m Moment) Offset() int {
	_, offset := m.In(zone()).Zone()
	return offset
}

// IsOld reports whether what was read then must not pass for the present.
func (m Moment) IsOld() bool { return m.Now.Sub(m.Time) > 3*pastPause }

// dated returns a time as the timeline and the search show it, which --at and the form accept.
func dated(t time.Time) string { return t.In(zone()).Format(time.DateTime + " MST") }

// brief is dated for a time beside the name of the zone. It omits UTC; any other zone may show a time twice.
func brief(t time.Time) string { return strings.TrimSuffix(dated(t), " UTC") }

// Ago returns how long ago it was, or how soon it will be.
func (m Moment) Ago() string {
	switch ago := m.Now.Sub(m.Time); {
	case m.IsZero():
		return "never"
	case ago <= -time.Minute:
		return "in " + span(-ago)
	default:
		return span(ago) + " ago"
	}
}

// span returns a length of time. A clock that is wrong may make it negative; then it is shown as 0.
func span(d time.Duration) string { return units.Duration(max(d, 0)) }
