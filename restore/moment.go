package restore

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/internal/clock"
	"zodbrepl/internal/fault"
)

// Moment is a point in a database's history: every transaction up to TID, included, has happened.
type Moment struct {
	TID  filestorage.TID `json:"tid"`           // 0: the newest there is
	Time time.Time       `json:"time,omitzero"` // for people; of the tid
	// Named reports that the tid was given, as that of a transaction, and not a time.
	Named bool `json:"-"`
}

// ParseMoment parses a value of --at: the end of what ParseSpan returns. "" and "latest" are the newest moment.
func ParseMoment(s string) (Moment, error) {
	if s == "" || s == "latest" {
		return Moment{}, nil
	}
	_, last, err := ParseSpan(s)
	if err != nil {
		return Moment{}, err
	}
	m := MomentAt(last)
	m.Named = isTID(s)
	return m, nil
}

// ParseSpan returns the first and the last tid of a time. An error is of kind Usage. The forms are:
//
//	a tid                      16 hexadecimal digits, with or without 0x
//	a date, and a time         2024-03-01 10:30[:00[.25]][+01:00], also with a T, as RFC 3339 has it
//	repozo's date              2024-03-01[-10[-30[-00]]]
//	yesterday
//
// Without a zone it is UTC. A time is that whole day, hour, minute or second. With a fraction it is exact: so this
// program prints the times of transactions.
func ParseSpan(s string) (first, last filestorage.TID, err error) {
	if isTID(s) {
		tid, err := filestorage.ParseTID(s)
		if err == nil && tid == 0 {
			err = errors.New("tid 0 is before every transaction")
		}
		if err != nil {
			return 0, 0, badMoment(s, err)
		}
		return tid, tid, nil
	}
	start, length, err := parseTime(s)
	if err != nil {
		return 0, 0, badMoment(s, err)
	}
	if last = filestorage.LastTIDBefore(start.Add(length)); last == 0 { // 0 would mean the newest
		return 0, 0, badMoment(s, errors.New("no transaction is that old: tids begin in 1900"))
	}
	return filestorage.LastTIDBefore(start) + 1, last, nil
}

func isTID(s string) bool {
	return len(strings.TrimPrefix(s, "0x")) == 16 && !strings.ContainsAny(s, "-:")
}

// dateTime matches a date and a time as people write them. time.Parse alone accepts more: an hour of one digit, a
// comma.
var dateTime = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d)(:\d\d(\.\d+)?)?(Z|[+-]([01]\d|2[0-3]):[0-5]\d)?$`)
})

// parseTime returns the start and the length of a time.
func parseTime(s string) (start time.Time, length time.Duration, err error) {
	if s == "yesterday" {
		now, err := clock.Now()
		if err != nil {
			return now, 0, err
		}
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

// MomentAt returns the moment whose last transaction is tid.
func MomentAt(tid filestorage.TID) Moment { return Moment{TID: tid, Time: tid.Time()} }

func badMoment(s string, err error) error {
	return fault.New(fault.Usage, "recovery point %q", s).Because(err).
		Keeping("nothing was written").
		Remedy("give a tid (16 hexadecimal digits), or a time in UTC such as 2024-03-01 or \"2024-03-01 10:30\", or " +
			"with a zone such as 2024-03-01T10:30:00+01:00")
}

func (m Moment) String() string {
	if m.TID == 0 {
		return "the newest recovery point"
	}
	return fmt.Sprintf("transaction %s (%s)", m.TID, fault.Time(m.Time))
}

// asGiven returns the moment as the operator gave it: for a time, no transaction need have the tid.
func (m Moment) asGiven() string {
	if m.TID == 0 || m.Named {
		return m.String()
	}
	t := m.Time
	if time.Duration(t.Nanosecond()) >= time.Second-time.Microsecond { // the last tid of a second, minute, hour or day
		t = t.Truncate(time.Second)
	}
	return "the time " + fault.Time(t)
}
