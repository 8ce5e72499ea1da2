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
	m.Named = moment.IsTID(s)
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
	now, err := clock.Now()
	if err != nil {
		return 0, 0, fault.New(fault.Usage, "recovery point %q", s).Because(err)
	}
	return moment.ParseSpan(s, now)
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
	t := m.Time
	if time.Duration(t.Nanosecond()) >= time.Second-time.Microsecond { // the last tid of a second, minute, hour or day
		t = t.Truncate(time.Second)
	}
	return "the time " + fault.Time(t)
}
