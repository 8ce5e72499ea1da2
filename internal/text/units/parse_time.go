package units

import (
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"strings"
	"time"
)

// The lengths of calendar units in a duration.
const (
	day   = 24 * time.Hour
	month = 30 * day
	year  = 365 * day
)

// timeUnits has the names of each unit, its word first. "m" is missing: it depends on the option.
var timeUnits = [...]struct {
	length time.Duration
	names  string
}{
	{time.Nanosecond, "nanosecond nanoseconds ns"},
	{time.Microsecond, "microsecond microseconds us µs μs"},
	{time.Millisecond, "millisecond milliseconds ms msec"},
	{time.Second, "second seconds s sec secs"},
	{time.Minute, "minute minutes min mins"},
	{time.Hour, "hour hours h hr hrs"},
	{day, "day days d"},
	{7 * day, "week weeks w wk wks"},
	{month, "month months mo mon"},
	{year, "year years y yr yrs"},
}

var (
	errDuration  = errors.New("give a duration, such as 30s, 15min, 2 hours or 1d")
	errAge       = errors.New("give an age, such as 12h, 14d, 2 weeks or 1y6mo")
	errAmbiguous = errors.New("the unit m could be minutes or months here: write min or mo")
	errTooLong   = errors.New("the time is too long")
)

// term is a number with its unit.
type term struct {
	number, word string
	unit         time.Duration
	bare         bool // the unit is written "m"
}

// in returns the term as a number of some unit, rounded down.
func (t term) in(unit time.Duration) (n *big.Int, exact bool) {
	r, _ := new(big.Rat).SetString(t.number)
	r.Mul(r, big.NewRat(int64(t.unit), int64(unit)))
	return new(big.Int).Quo(r.Num(), r.Denom()), r.IsInt()
}

// cutNumber splits a text after its leading digits and points.
func cutNumber(text string) (number, rest string) {
	rest = strings.TrimLeft(text, "0123456789.")
	return text[:len(text)-len(rest)], strings.TrimSpace(rest)
}

// terms splits "1d 12 hours". m is the name of the unit that "m" stands for.
func terms(text, m string, invalid error) (all []term, err error) {
	const maxDigits = 40
	for rest := strings.TrimSpace(text); rest != "" || all == nil; {
		var t term
		t.number, rest = cutNumber(rest)
		if strings.Trim(t.number, ".") == "" || strings.Count(t.number, ".") > 1 || len(t.number) > maxDigits {
			return nil, invalid
		}
		end := strings.IndexAny(rest+"0", "0123456789.")
		name := strings.TrimSpace(strings.TrimSuffix(rest[:end], ", "))
		if name == "M" {
			return nil, errAmbiguous
		}
		if t.bare = name == "m"; t.bare {
			name = m
		}
		for _, u := range timeUnits {
			if names := strings.Fields(u.names); slices.Contains(names, strings.ToLower(name)) {
				t.unit, t.word = u.length, names[0]
			}
		}
		if t.unit == 0 {
			return nil, invalid
		}
		all, rest = append(all, t), rest[end:]
	}
	return all, nil
}

// ParseDuration parses a length of time: all that time.ParseDuration does, and "1d", "2 hours" or "1w 3d". "m" is
// minutes, a month has 30 days, and a year 365.
func ParseDuration(text string) (time.Duration, error) {
	if d, err := time.ParseDuration(strings.TrimSpace(text)); err == nil {
		return d, nil
	}
	all, err := terms(text, "minute", errDuration)
	if err != nil {
		return 0, err
	}
	var sum big.Int
	for i, t := range all {
		if t.bare && isAmongMonths(all, i) {
			return 0, errAmbiguous
		}
		n, _ := t.in(time.Nanosecond)
		sum.Add(&sum, n)
	}
	if !sum.IsInt64() {
		return 0, errTooLong
	}
	return time.Duration(sum.Int64()), nil
}

// isAmongMonths reports whether a term is where months are written: 1y6m, 1m15d.
func isAmongMonths(all []term, i int) bool {
	return i > 0 && all[i-1].unit == year || i+1 < len(all) && all[i+1].unit >= day
}

// Age is a length of time in calendar units.
type Age struct{ Years, Months, Days, Hours, Minutes int }

// ParseAge parses the units of ParseDuration, but "m" is months, as in restic's 1y5m7d2h and in stored policies. An
// age has whole minutes. For a text that a person has written, see IsUnclearAge.
func ParseAge(text string) (a Age, err error) {
	const most = 999_999
	all, err := terms(text, "month", errAge)
	if err != nil {
		return a, err
	}
	isRestic := strings.Trim(text, "0123456789ymdh") == "" // whose units may have any order
	for i, t := range all {
		if t.bare && !isRestic && i > 0 && all[i-1].unit < month { // 1h 30m
			return Age{}, errAmbiguous
		}
		to, unit := &a.Minutes, time.Minute
		_, wholeHours := t.in(time.Hour)
		switch _, wholeDays := t.in(day); {
		case t.unit == year:
			to, unit = &a.Years, year
		case t.unit == month:
			to, unit = &a.Months, month
		case t.unit >= day && wholeDays:
			to, unit = &a.Days, day
		case wholeHours:
			to, unit = &a.Hours, time.Hour
		}
		n, exact := t.in(unit)
		if !exact {
			return Age{}, errors.New("give whole minutes, hours, days, months or years")
		}
		if n.Cmp(big.NewInt(most)) > 0 {
			return Age{}, errTooLong
		}
		*to += int(n.Int64())
	}
	return a, nil
}

// IsUnclearAge reports whether an age has an "m" that may be meant as minutes: 30m or 2h30m, but not 1y6m.
func IsUnclearAge(text string) bool {
	all, _ := terms(text, "month", errAge)
	for i, t := range all {
		if t.bare && !isAmongMonths(all, i) {
			return true
		}
	}
	return false
}

// SpellOutM returns a time with another name for each unit "m".
func SpellOutM(text, unit string) string {
	return regexp.MustCompile(`([\d.] *)m([^a-zA-Z]|$)`).ReplaceAllString(text, "${1}"+unit+"$2")
}

// SpellDuration returns a duration that has the unit "m" in words: "1 hour 30 minutes". Otherwise it returns "".
func SpellDuration(text string) string {
	all, err := terms(text, "minute", errDuration)
	if err != nil || !slices.ContainsFunc(all, func(t term) bool { return t.bare }) {
		return ""
	}
	words := make([]string, len(all))
	for i, t := range all {
		if words[i] = fmt.Sprint(t.number, " ", t.word); t.number != "1" {
			words[i] += "s"
		}
	}
	return strings.Join(words, " ")
}
