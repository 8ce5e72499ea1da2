package restore

import (
	"fmt"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/internal/clock"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/moment"
)

// Moment is a point in a database's history: every transaction up to TID, included, has happened.
type Moment struct {
	TID  filestorage.TID `json:"tid"`           // 0: the newest there is
	Time time.Time       `json:"time,omitzero"` // for people; of the tid
	// Named reports that the tid was given, as that of a transaction, and not a time.
	Named bool `json:"-"`
	// Exact refuses to recover up to an earlier transaction if none has the tid: the error is ErrMomentMissing.
	Exact bool `json:"-"`
	// Before reports that the moment was given as the last state before a tid or a time.
	Before bool `json:"-"`
	// BeforeTID reports that this was a tid, which is the one after TID.
	BeforeTID bool `json:"-"`
}

// ParseMoment parses a value of --at, other than a name: the end of what ParseSpan returns. "" and "latest" are the
// newest moment.
func ParseMoment(s string) (Moment, error) {
	if s == "" || s == "latest" {
		return Moment{}, nil
	}
	v, err := parseBound(s)
	if err != nil {
		return Moment{}, err
	}
	_, last := v.Span()
	return Moment{TID: last, Time: last.Time(), Named: v.TID != 0 && !v.Before, Before: v.Before,
		BeforeTID: v.TID != 0 && v.Before}, nil
}

// ParseSpan returns the first and the last tid of a tid or a time. An error is of kind Usage.
// docs/recovery-points.md has all forms; the plain ones are:
//
//	a tid                      16 hexadecimal digits, with or without 0x
//	a date, and a time         2024-03-01 10:30[:00[.25]][+01:00], also with a T, as RFC 3339 has it
//	repozo's date              2024-03-01[-10[-30[-00]]]
//	yesterday
//
// Without a zone it is UTC. A time is that whole day, hour, minute or second. With a fraction it is exact: so this
// program prints the times of transactions.
func ParseSpan(s string) (first, last filestorage.TID, err error) {
	v, err := parseBound(s)
	if err != nil {
		return 0, 0, err
	}
	first, last = v.Span()
	return first, last, nil
}

func parseBound(s string) (moment.Value, error) {
	now, err := clock.Now()
	if err != nil {
		return moment.Value{}, fault.New(fault.Usage, "recovery point %q", s).Because(err)
	}
	return moment.ParseBound(s, now.Local())
}

// MomentAt returns the moment whose last transaction is tid.
func MomentAt(tid filestorage.TID) Moment { return Moment{TID: tid, Time: tid.Time()} }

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
	if m.Before {
		return "the state before " + fault.Time((m.TID + 1).Time().Truncate(time.Microsecond))
	}
	t := m.Time
	if time.Duration(t.Nanosecond()) >= time.Second-time.Microsecond { // the last tid of a second, minute, hour or day
		t = t.Truncate(time.Second)
	}
	return "the time " + fault.Time(t)
}
