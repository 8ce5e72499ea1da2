package moment

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"
)

const (
	day = 24 * time.Hour

	weekday  = `(?:(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*,? )?`
	zoneText = `([a-z][a-z0-9_/+:-]*|[+-][\d:]+)`
)

var (
	stamp   = pattern(`(\d{4}-\d\d-\d\d)-(\d\d)(?:-(\d\d)(?:-(\d\d))?)?(?: ?(z)| ` + zoneText + `)?`) // of repozo
	compact = pattern(`(\d{8})T(\d\d)(\d\d)(\d\d)?` + zoneText + `?`)
	// Groups: date, hour, minute, second, fraction, am or pm, zone, and the year as date(1) and ctime print it.
	withClock = pattern(`(?:(.+?)(?:T|,? at |,? |:))??(\d\d?):(\d\d)(?::(\d\d)(?:[.,](\d+))?)?(?: ?([ap]m)\b)?` +
		`(?: ?` + zoneText + `)?(?: (\d{4}))?`)
	withZone = pattern(`(.+) ` + zoneText)

	yearFirst  = pattern(weekday + `(\d{4})[-/.](\d\d?)[-/.](\d\d?)|((?:19|20)\d\d)(\d\d)(\d\d)`)
	dayFirst   = pattern(weekday + `(\d\d?)\. ?(\d\d?)\.(?: ?(\d{4}))?`)
	eitherWay  = pattern(weekday + `(\d\d?)[-/](\d\d?)[-/](\d{4})`)
	shortYear  = pattern(`\d\d?[-/.]\d\d?[-/.]\d\d`)
	dayMonth   = pattern(weekday + `(\d\d?)\.?[ /-]([a-z]{3,9})(?:,?[ /-](\d{4}))?`)
	monthDay   = pattern(weekday + `([a-z]{3,9})\.? (\d\d?)(?:,? (\d{4}))?`)
	dayOffsets = map[string]int{"today": 0, "yesterday": -1}
)

// date is a day of the calendar. Without a year it is the last such day, and without a month a day relative to today.
type date struct {
	year, month, day int
	none             bool // no date was given
	weekday          int  // from 1 for Sunday on: the last such day up to that relative day; 0: any
}

// written is a date and a time of day, before a zone makes an instant of them.
type written struct {
	date
	clock, length time.Duration
	rounded       bool
	isStamp       bool // as repozo names its files
}

// parseCalendar parses a date, a time of day or both, perhaps with a zone.
func parseCalendar(s string, now time.Time) (Value, error) {
	dateText, clock, zone := split(s)
	dates, err := parseDate(dateText)
	if err != nil {
		return Value{}, err
	}
	w, err := parseClock(clock)
	if err != nil {
		return Value{}, err
	}
	w.isStamp = stamp(s) != nil
	var readings []Value
	for _, w.date = range dates {
		v, err := w.inZone(zone, now)
		if err != nil {
			return Value{}, err
		}
		readings = append(readings, v)
	}
	return only(readings, "the order of day and month is ambiguous")
}

// clockText are the parts of a time of day. Those that were not given are empty.
type clockText struct{ hour, minute, second, fraction, half string }

func split(s string) (date string, c clockText, zone string) {
	if m := stamp(s); m != nil {
		return m[1], clockText{hour: m[2], minute: m[3], second: m[4]}, m[5] + m[6]
	}
	if m := compact(s); m != nil {
		return m[1], clockText{hour: m[2], minute: m[3], second: m[4]}, m[5]
	}
	if m := withClock(s); m != nil {
		return strings.TrimSpace(m[1] + " " + m[8]), clockText{m[2], m[3], m[4], m[5], m[6]}, m[7]
	}
	if m := withZone(s); m != nil && monthOf(m[2]) == 0 && weekdayOf(m[2]) == 0 {
		return m[1], c, m[2]
	}
	return cmp.Or(s, "nothing"), c, ""
}

func parseClock(c clockText) (w written, err error) {
	hour, minute, second := number(c.hour), number(c.minute), number(c.second)
	if hour > 23 || minute > 59 || second > 59 || c.half != "" && (hour == 0 || hour > 12) {
		return w, errors.New("there is no such time of day")
	}
	if c.half != "" {
		if hour %= 12; strings.EqualFold(c.half, "pm") {
			hour += 12
		}
	}
	nanoseconds, length := fraction(c.fraction)
	switch "" {
	case c.hour:
		length = day
	case c.minute:
		length = time.Hour
	case c.second:
		length = time.Minute
	}
	clock := time.Duration((hour*60+minute)*60+second)*time.Second + time.Duration(nanoseconds)
	return written{clock: clock, length: length, rounded: len(c.fraction) == 6}, nil
}

// parseDate returns the readings of a date, at least one.
func parseDate(s string) (dates []date, err error) {
	if offset, ok := dayOffsets[strings.ToLower(s)]; ok || s == "" {
		return []date{{day: offset, none: s == ""}}, nil
	}
	if name, isLast := cutPrefixFold(s, "last "); weekdayOf(name) != 0 && isLast {
		return []date{{day: -1, weekday: weekdayOf(name)}}, nil
	} else if weekdayOf(name) != 0 {
		return []date{{weekday: weekdayOf(name)}}, nil
	}
	add := func(year string, month int, day string) {
		d := date{year: number(year), month: month, day: number(day)}
		if d.exists() && (year == "" || d.year > 0) && (dates == nil || dates[0] != d) {
			dates = append(dates, d)
		}
	}
	if m := yearFirst(s); m != nil {
		add(m[1]+m[4], number(m[2]+m[5]), m[3]+m[6])
	} else if m := dayFirst(s); m != nil {
		add(m[3], number(m[2]), m[1])
	} else if m := eitherWay(s); m != nil {
		add(m[3], number(m[1]), m[2])
		add(m[3], number(m[2]), m[1])
	} else if m := dayMonth(s); m != nil && monthOf(m[2]) != 0 {
		add(m[3], monthOf(m[2]), m[1])
	} else if m := monthDay(s); m != nil && monthOf(m[1]) != 0 {
		add(m[3], monthOf(m[1]), m[2])
	} else if shortYear(s) != nil {
		return nil, &mistake{"it is ambiguous which number is the year", "write the year with four digits"}
	} else {
		return nil, errNoForm
	}
	if dates == nil {
		return nil, fmt.Errorf("there is no day %s", s)
	}
	return dates, nil
}

// monthOf returns the number of a month whose English name begins with a word, or 0.
func monthOf(word string) int {
	for m := time.January; m <= time.December && len(word) >= 3; m++ {
		if _, ok := cutPrefixFold(m.String(), word); ok {
			return int(m)
		}
	}
	return 0
}

// weekdayOf is monthOf for a day of the week.
func weekdayOf(word string) int {
	for d := time.Sunday; d <= time.Saturday && len(word) >= 3; d++ {
		if _, ok := cutPrefixFold(d.String(), word); ok {
			return int(d) + 1
		}
	}
	return 0
}

func (d date) exists() bool {
	t := time.Date(cmp.Or(d.year, 2000), time.Month(d.month), d.day, 0, 0, 0, 0, time.UTC) // 2000 is a leap year
	return int(t.Month()) == d.month && t.Day() == d.day
}

// wall returns the date and the time of day, as if they were in UTC. now completes the date: a recovery point is in
// the past, so a missing day or year is the last one that fits.
func (w written) wall(now time.Time) (wall time.Time, notYetToday bool) {
	at := func(year, month, day int) time.Time {
		return time.Date(year, time.Month(month), day, 0, 0, 0, 0, time.UTC).Add(w.clock)
	}
	today := at(now.Year(), int(now.Month()), now.Day())
	switch {
	case w.year != 0:
		return at(w.year, w.month, w.day), false
	case w.month != 0:
		year := now.Year()
		for !(date{year: year, month: w.month, day: w.day}).exists() || !hasCome(at(year, w.month, w.day), now) {
			year--
		}
		return at(year, w.month, w.day), year != now.Year() && at(now.Year(), w.month, w.day).Equal(today)
	}
	wall = at(now.Year(), int(now.Month()), now.Day()+w.day)
	for w.weekday != 0 && (int(wall.Weekday())+1 != w.weekday || !hasCome(wall, now)) {
		wall = wall.Add(-day)
	}
	if w.none && !hasCome(wall, now) {
		return wall.Add(-day), true
	}
	return wall, w.day == 0 && w.weekday == int(today.Weekday())+1 && !wall.Equal(today)
}

// hasCome reports whether the clocks have shown a time already. They may have been set back since.
func hasCome(wall, now time.Time) bool {
	starts, _ := instants(wall, now.Location())
	return !starts[0].After(now)
}
