package moment

import (
	"errors"
	"slices"
	"time"

	"zodbrepl/filestorage"
)

// ParseEnd is ParseBound for the end of a range that begins with the tid from, or 0 if it has no beginning. A time
// without a date is the first such time that is not before from.
func ParseEnd(s string, from filestorage.TID, now time.Time) (Value, error) {
	v, err := parseEnd(s, from, now)
	return inOneZone(s, v, err)
}

func parseEnd(s string, from filestorage.TID, now time.Time) (Value, error) {
	v, err := parseBound(s, now, false)
	if from == 0 || !slices.ContainsFunc(readingsOf(v, err), func(r Value) bool { return r.undated }) {
		return v, err
	}
	reaches := func(r Value) bool {
		_, last := r.Span()
		return last >= from
	}
	// Parse takes the last such time that has come. A day may have 23 or 25 hours, so half days skip none.
	for later := time.Duration(0); later <= 2*day; later += day / 2 {
		v, err = parseBound(s, from.Time().Add(later).In(now.Location()), false)
		if slices.ContainsFunc(readingsOf(v, err), reaches) {
			break
		}
	}
	if err == nil && len(v.local) > 0 { // they are to be of the same day
		y, m, d := v.Start.Date()
		evening, _ := parseBound(s, time.Date(y, m, d, 23, 59, 59, 0, now.Location()), false)
		v.local = evening.local
	}
	v.NotYetToday = false
	return v, err
}

// readingsOf returns all that a result of Parse may mean.
func readingsOf(v Value, err error) []Value {
	if a, ok := errors.AsType[*ambiguity](err); ok {
		return a.readings
	}
	return []Value{v}
}
