package repository

import (
	"fmt"
	"time"
)

// Stamp identifies an increment by its time, as repozo does: YYYY-MM-DD-hh-mm-ss in UTC. Stamps sort as strings.
type Stamp string

const stampLayout = "2006-01-02-15-04-05"

// ParseStamp returns s as a Stamp, or an error when s is not in the form YYYY-MM-DD-hh-mm-ss.
func ParseStamp(s string) (Stamp, error) {
	// time.Parse accepts other forms too; the length excludes them. It also keeps the parsing of a listing cheap.
	if len(s) == len(stampLayout) {
		if _, err := time.Parse(stampLayout, s); err == nil {
			return Stamp(s), nil
		}
	}
	return "", fmt.Errorf("%q is not a timestamp (YYYY-MM-DD-hh-mm-ss)", s)
}

// StampAt returns the stamp of t.
func StampAt(t time.Time) Stamp { return Stamp(t.UTC().Format(stampLayout)) }

// Time returns the start of the second that the stamp names, in UTC; the zero time when s is not a stamp.
func (s Stamp) Time() time.Time {
	t, _ := time.Parse(stampLayout, string(s))
	return t
}

// Next returns the stamp of an increment made at now. It is always greater than s: when the clock is not past s, it
// is one second after s.
func (s Stamp) Next(now time.Time) Stamp {
	if n := StampAt(now); n > s {
		return n
	}
	return StampAt(s.Time().Add(time.Second))
}

// IsAhead reports whether a time is of a clock that was ahead: then it tells no age. The clocks of two hosts may
// differ by less than a day.
func IsAhead(t, now time.Time) bool { return t.After(now.AddDate(0, 0, 1)) }
