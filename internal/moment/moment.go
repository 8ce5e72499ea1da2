// Package moment parses tids and times as people write them.
package moment

import (
	"cmp"
	"errors"
	"regexp"
	"strings"
	"sync"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
)

// ParseSpan returns the first and the last tid of a tid or a time. An error is of kind Usage.
func ParseSpan(s string, now time.Time) (first, last filestorage.TID, err error) {
	if IsTID(s) {
		tid, err := filestorage.ParseTID(s)
		if err == nil && tid == 0 {
			err = errors.New("tid 0 is before every transaction")
		}
		if err != nil {
			return 0, 0, badMoment(s, err)
		}
		return tid, tid, nil
	}
	start, length, err := parseTime(s, now)
	if err != nil {
		return 0, 0, badMoment(s, err)
	}
	if last = filestorage.LastTIDBefore(start.Add(length)); last == 0 { // 0 would mean the newest
		return 0, 0, badMoment(s, errors.New("no transaction is that old: tids begin in 1900"))
	}
	return filestorage.LastTIDBefore(start) + 1, last, nil
}

// IsTID reports whether s has the form of a tid.
func IsTID(s string) bool {
	return len(strings.TrimPrefix(s, "0x")) == 16 && !strings.ContainsAny(s, "-:")
}

// dateTime matches a date and a time as people write them. time.Parse alone accepts more: an hour of one digit, a
// comma.
var dateTime = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d)(:\d\d(\.\d+)?)?(Z|[+-]([01]\d|2[0-3]):[0-5]\d)?$`)
})

// parseTime returns the start and the length of a time.
func parseTime(s string, now time.Time) (start time.Time, length time.Duration, err error) {
	if s == "yesterday" {
		s = now.UTC().AddDate(0, 0, -1).Format(time.DateOnly)
	}
	if m := dateTime().FindStringSubmatch(s); m != nil {
		seconds, fraction, zone := m[3], m[4], m[5]
		switch {
		case seconds == "":
			length = time.Minute
		case fraction == "":
			length = time.Second
		default:
			length = 1 // tids are exact to the nanosecond below
		}
		start, err = time.Parse(time.RFC3339Nano, m[1]+"T"+m[2]+cmp.Or(seconds, ":00")+cmp.Or(zone, "Z"))
		return start, length, err
	}
	for i, length := range []time.Duration{24 * time.Hour, time.Hour, time.Minute, time.Second} {
		layout := "2006-01-02-15-04-05"[:len(time.DateOnly)+3*i]
		if t, err := time.Parse(layout, s); err == nil && t.Format(layout) == s {
			return t, length, nil
		}
	}
	return start, 0, errors.New("neither a tid nor a time")
}

func badMoment(s string, err error) error {
	return fault.New(fault.Usage, "recovery point %q", s).Because(err).
		Keeping("nothing was written").
		Remedy("give a tid (16 hexadecimal digits), or a time in UTC such as 2024-03-01 or \"2024-03-01 10:30\", or " +
			"with a zone such as 2024-03-01T10:30:00+01:00")
}
