// Package moment parses tids and times as people and programs write them. docs/recovery-points.md has the forms.
//
// It never guesses. A text with two readings, such as 03/04/2026 or a time that the clocks of its zone have shown
// twice, is an error that lists both. A time without a zone is in that of the site: see timezone.Site. If the site
// has none, it is UTC on a host in UTC, and an error on any other. The stamp of a backup is always UTC.
// Value.String returns a text that has the same meaning on every host and on every later day.
package moment

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
)

// Value is a tid, a time, a name or the newest moment.
type Value struct {
	// Before selects the last state before it.
	Before bool
	// Latest is the newest moment, and Name the name of one. Only a repository has their tids.
	Latest bool
	Name   string
	// TID is the tid that was given, 0 for the other forms.
	TID filestorage.TID
	// Start and End are the first instant of a time, and the first one after it. They are in its zone.
	Start, End time.Time

	// IsKnown is set by a caller who knows that a transaction has had the tid.
	IsKnown bool
	// NotYetToday reports that the text also fits a time that is still to come today: it has no date, or today's
	// weekday, or today's date without a year. The value is that of an earlier day.
	NotYetToday bool
	// Relative reports that the meaning of the text depends on the day or on the host.
	Relative bool

	local   []Value // the readings of a time without a zone by the clocks of the host, if they differ from UTC
	isStart bool    // of a period: the time means its Start
	undated bool    // a time of day alone
	rounded bool    // to microseconds, as ZODB prints the time of a tid
}

const (
	beforePrefix = "before:"
	namePrefix   = "name:"
	maxText      = 1000 // in bytes
)

// errNoForm is the error of a text that does not even resemble a moment.
var errNoForm = errors.New("neither a tid nor a time")

// Parse parses a moment. The location of now is the zone of the host. An error is of kind Usage.
func Parse(s string, now time.Time) (Value, error) {
	v, err := parseAs(s, now, false)
	return inOneZone(s, v, err)
}

// inOneZone turns a result whose zone is in doubt into an error.
func inOneZone(s string, v Value, err error) (Value, error) {
	if err != nil || len(v.local) == 0 {
		return v, err
	}
	readings := append([]Value{v}, v.local...)
	readings[0].local = nil
	return Value{}, explain(s, &ambiguity{why: noZone, readings: readings})
}

const noZone = `it has no time zone, this host is not in UTC, and the setting "time-zone" is missing`

// ZoneReadings returns the readings of a time that was refused only because it has no zone: first the one in UTC, then
// those of this host. For any other error it returns nil.
func ZoneReadings(err error) []Value {
	if a, ok := errors.AsType[*ambiguity](err); ok && a.why == noZone {
		return a.readings
	}
	return nil
}

func parseAs(s string, now time.Time, isStart bool) (Value, error) {
	rest, before := cutPrefixFold(strings.TrimLeft(s, " \t"), beforePrefix)
	v, err := parse(rest, now)
	v.setUse(before, isStart)
	if a, ok := errors.AsType[*ambiguity](err); ok {
		for i := range a.readings {
			a.readings[i].setUse(before, isStart)
		}
	}
	if err == nil && v.HasTIDs() {
		if first, last := v.Span(); last == 0 || before && first == 1 { // 0 would mean the newest
			err = errors.New("no transaction is that old: tids begin in 1900")
		}
	}
	if err != nil {
		return Value{}, explain(s, err)
	}
	return v, nil
}

// ParseBound is Parse for a caller without a repository: it refuses a name and the newest moment.
func ParseBound(s string, now time.Time) (Value, error) {
	v, err := parseBound(s, now, false)
	return inOneZone(s, v, err)
}

// ParseStart is ParseBound for the beginning of a period. The texts of the value, and those in an error, name the
// beginning of a time instead of its end.
func ParseStart(s string, now time.Time) (Value, error) {
	v, err := parseBound(s, now, true)
	return inOneZone(s, v, err)
}

func parseBound(s string, now time.Time, isStart bool) (Value, error) {
	v, err := parseAs(s, now, isStart)
	if err == nil && !v.HasTIDs() {
		return Value{}, explain(s, errors.New("only a tid or a time is accepted here"))
	}
	return v, err
}

// Resembles reports whether s is meant as a moment, also if it is ambiguous or has a mistake.
func Resembles(s string, now time.Time) bool {
	_, err := Parse(s, now)
	return !errors.Is(err, errNoForm)
}

func parse(s string, now time.Time) (Value, error) {
	if len(s) > maxText {
		return Value{}, errNoForm
	}
	if tid, err := parseTID(s); !errors.Is(err, errNoForm) {
		return Value{TID: tid}, err
	}
	s = strings.Join(strings.Fields(s), " ")
	if name, ok := cutPrefixFold(s, namePrefix); ok {
		if name = strings.TrimSpace(name); name == "" {
			return Value{}, errors.New("the name is missing")
		}
		return Value{Name: name}, nil
	}
	if strings.EqualFold(s, "latest") {
		return Value{Latest: true}, nil
	}
	return parseTime(s, now)
}

func (v *Value) setUse(before, isStart bool) {
	v.Before, v.isStart = before, isStart
	for i := range v.local {
		v.local[i].setUse(before, isStart)
	}
}

// HasTIDs reports whether v is a tid or a time.
func (v Value) HasTIDs() bool { return !v.Latest && v.Name == "" }

// Span returns the first and the last tid of a tid or a time. With Before, both are the last tid before it.
func (v Value) Span() (first, last filestorage.TID) {
	first, last = v.TID, v.TID
	if v.TID == 0 {
		first, last = filestorage.LastTIDBefore(v.Start)+1, filestorage.LastTIDBefore(v.End)
	}
	switch {
	case !v.Before:
		return first, last
	case v.rounded: // the transaction that is meant may be a little older
		last = filestorage.LastTIDBefore(v.Start.Add(-time.Microsecond))
		return last, last
	}
	return first - 1, first - 1
}

// String returns a value of --at that selects the same recovery point on any host, at any time. For the beginning of a
// period, it returns a value with the same beginning.
func (v Value) String() string {
	prefix, t := "", v.End.Add(-time.Second)
	if v.Before {
		prefix = beforePrefix
	}
	if v.Before || v.isStart {
		t = v.Start
	}
	switch {
	case v.Latest:
		return prefix + "latest"
	case v.Name != "":
		return prefix + namePrefix + v.Name
	case v.TID != 0:
		return prefix + v.TID.String()
	}
	layout := time.RFC3339
	switch length := v.End.Sub(v.Start); {
	case v.rounded:
		t, layout = v.Start, "2006-01-02T15:04:05.000000Z07:00"
	case length < time.Second:
		t, layout = v.Start, "2006-01-02T15:04:05.000000000Z07:00"
	case length >= time.Minute && v.Start.Second() == 0:
		layout = "2006-01-02T15:04Z07:00"
	}
	if _, offset := t.Zone(); offset%60 != 0 { // local mean time, which RFC 3339 cannot express
		return prefix + t.UTC().Format(strings.Replace(layout, "15:04Z", "15:04:05Z", 1))
	}
	return prefix + t.Format(layout)
}

// Reading returns a time for people: as the clocks of its zone show it, and as those of another one do.
//
//	2026-12-25 19:31 UTC (20:31 CET)
func (v Value) Reading(other *time.Location) string {
	layout := "15:04 MST"
	if v.End.Sub(v.Start) < time.Minute {
		layout = "15:04:05 MST"
	}
	t, prefix := v.Start, ""
	switch {
	case v.End.Sub(v.Start) <= time.Minute || v.Before:
	case v.isStart:
		prefix = "from "
	default:
		t, prefix = v.End.Add(-time.Second), "up to "
	}
	text, there := prefix+t.Format(time.DateOnly+" "+layout), t.In(other)
	if there.Format(time.DateTime) == t.Format(time.DateTime) {
		return text
	}
	if there.Day() != t.Day() {
		layout = time.DateOnly + " " + layout
	}
	return text + " (" + there.Format(layout) + ")"
}

// ambiguity is the error of a text with several readings.
type ambiguity struct {
	why      string
	readings []Value
}

func (a *ambiguity) Error() string {
	var texts []string
	for _, v := range a.readings {
		texts = append(texts, v.Reading(time.UTC))
	}
	return fmt.Sprintf("%s: it may mean %s", a.why, strings.Join(texts, " or "))
}

// mistake is an error with its own next step.
type mistake struct{ what, next string }

func (m *mistake) Error() string { return m.what }

func explain(s string, err error) error {
	next := `give a tid (16 digits), or a time such as "2024-03-01 10:30 CET", "yesterday 14:00" or "2 hours ago"` +
		"; a named recovery point is written name:NAME"
	if m, ok := errors.AsType[*mistake](err); ok {
		next = m.next
	}
	if a, ok := errors.AsType[*ambiguity](err); ok {
		var texts []string
		for _, v := range a.readings {
			texts = append(texts, v.String())
		}
		next = "give one of them: " + strings.Join(texts, " or ")
	}
	return fault.New(fault.Usage, "recovery point %.200q", s).Because(err).Keeping("nothing was written").
		Remedy("%s", fault.Text(next))
}

func cutPrefixFold(s, prefix string) (rest string, ok bool) {
	if len(s) < len(prefix) || !strings.EqualFold(s[:len(prefix)], prefix) {
		return s, false
	}
	return s[len(prefix):], true
}

// pattern returns a function that matches a whole text, in either case, and returns the groups or nil. It is compiled
// on first use: most commands parse no moment.
func pattern(expression string) func(string) []string {
	compiled := sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`(?i)^(?:` + expression + `)$`) })
	return func(s string) []string { return compiled().FindStringSubmatch(s) }
}

// number returns the value of a group of a few digits, 0 if it is empty.
func number(digits string) int {
	n, _ := strconv.Atoi(digits)
	return n
}
