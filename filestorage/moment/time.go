package moment

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

var (
	withAge   = pattern(`(.+) \((?:[^()]+ ago|in [^()]+)\)`) // as status prints it
	unixTime  = pattern(`@(\d+)(?:\.(\d+))?`)
	bareUnix  = pattern(`1\d{9}(?:\.\d+)?`)
	ago       = pattern(`(.+) ago`)
	firstUnit = pattern(`(\d{1,6}(?:\.\d{1,6})? ?|an? )([a-z]+),? ?(?:and )?(.*)`)
)

// parseTime parses a time. s has single spaces, and none at its ends.
func parseTime(s string, now time.Time) (Value, error) {
	if m := withAge(s); m != nil {
		s = m[1]
	}
	if utc, local, ok := strings.Cut(s, " = "); ok {
		return inTwoZones(utc, local, now)
	}
	if strings.EqualFold(s, "now") {
		return instant(now), nil
	}
	if m := ago(s); m != nil {
		return timeAgo(m[1], now)
	}
	if m := unixTime(s); m != nil {
		seconds, err := strconv.ParseInt(m[1], 10, 64)
		if err != nil || seconds >= 1e10 {
			return Value{}, &mistake{"the number is too large", "give seconds since 1970, not milliseconds"}
		}
		nanoseconds, length := fraction(m[2])
		start := time.Unix(seconds, int64(nanoseconds)).UTC()
		return Value{Start: start, End: start.Add(length), rounded: len(m[2]) == 6}, nil
	}
	if bareUnix(s) != nil {
		return Value{}, &mistake{"the number is too short for a tid", "for seconds since 1970, give @" + s}
	}
	return parseCalendar(s, now)
}

func instant(t time.Time) Value { return Value{Start: t.UTC(), End: t.UTC().Add(1), Relative: true} }

// fraction returns the nanoseconds of the digits after the point, and the length of a second that has them: with any,
// it is exact.
func fraction(digits string) (nanoseconds int, length time.Duration) {
	if digits == "" {
		return 0, time.Second
	}
	return number((digits + "00000000")[:9]), 1
}

// inTwoZones parses a time as fault.Time prints it. Whoever edits one half would not get the time that is meant.
func inTwoZones(utc, local string, now time.Time) (Value, error) {
	v, err := parseCalendar(utc, now)
	if err != nil {
		return v, err
	}
	other, err := parseCalendar(local, v.Start.In(now.Location()))
	if err != nil && !errors.As(err, new(*ambiguity)) {
		return v, err
	}
	same := func(r Value) bool { return !v.Start.Before(r.Start) && v.Start.Before(r.End) }
	if !slices.ContainsFunc(readingsOf(other, err), same) {
		return v, &mistake{"the times before and after the = differ", "give only one of them"}
	}
	return v, nil
}

// units are the lengths of "2 hours ago": a duration, or a number of months.
var units = []struct {
	names  string
	length time.Duration
	months int
}{
	{"s sec secs second seconds", time.Second, 0},
	{"m min mins minute minutes", time.Minute, 0},
	{"h hr hrs hour hours", time.Hour, 0},
	{"d day days", 24 * time.Hour, 0},
	{"w week weeks", 7 * 24 * time.Hour, 0},
	{"month months", 0, 1},
	{"y year years", 0, 12},
}

func timeAgo(s string, now time.Time) (Value, error) {
	t := now.UTC()
	for s != "" {
		m := firstUnit(s)
		if m == nil {
			return Value{}, errNoForm
		}
		count, err := strconv.ParseFloat(strings.TrimSpace(m[1]), 64)
		if err != nil { // "an hour"
			count = 1
		}
		if t, err = subtract(t, count, strings.ToLower(m[2])); err != nil {
			return Value{}, err
		}
		s = m[3]
	}
	return instant(t), nil
}

func subtract(t time.Time, count float64, unit string) (time.Time, error) {
	const century = 100 * 365 * 24 * time.Hour
	for _, u := range units {
		switch {
		case !slices.Contains(strings.Fields(u.names), unit):
		case count*float64(u.length) > float64(century) || count*float64(u.months) > 1200:
			return t, errors.New("no transaction is that old")
		case u.months == 0:
			return t.Add(-time.Duration(count * float64(u.length))), nil
		case count != float64(int(count)):
			return t, errors.New("months and years must be whole")
		default:
			earlier := t.AddDate(0, -int(count)*u.months, 0)
			if earlier.Day() != t.Day() { // that month is too short: take its last day
				earlier = earlier.AddDate(0, 0, -earlier.Day())
			}
			return earlier, nil
		}
	}
	return t, fmt.Errorf("%q is no unit of time", unit)
}
