package catalog

import (
	"fmt"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/moment"
	"zodbrepl/internal/fault"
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

// MomentAt returns the moment whose last transaction is tid.
func MomentAt(tid filestorage.TID) Moment { return Moment{TID: tid, Time: tid.Time()} }

// MomentOf returns the moment of a tid or a time.
func MomentOf(v moment.Value) Moment {
	_, last := v.Span()
	return Moment{TID: last, Time: last.Time(), Named: v.TID != 0 && !v.Before, Before: v.Before,
		BeforeTID: v.TID != 0 && v.Before}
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
	if m.Before {
		return "the state before " + fault.Time((m.TID + 1).Time().Truncate(time.Microsecond))
	}
	t := m.Time
	if time.Duration(t.Nanosecond()) >= time.Second-time.Microsecond { // the last tid of a second, minute, hour or day
		t = t.Truncate(time.Second)
	}
	return "the time " + fault.Time(t)
}

// GivenTID returns the tid by which the moment was given: its own, or the one that it is before. It is 0 for a time.
func (m Moment) GivenTID() filestorage.TID {
	switch {
	case m.TID == 0:
		return 0
	case m.Named || m.Exact:
		return m.TID
	case m.BeforeTID:
		return m.TID + 1
	}
	return 0
}

func withTime(tid filestorage.TID) string { return fmt.Sprintf("%s (%s)", tid, fault.Time(tid.Time())) }
