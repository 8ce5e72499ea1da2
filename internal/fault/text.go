package fault

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"
)

// Time returns a time as messages have it: in UTC, and in the zone of this host if that is another one.
//
//	2024-03-01T10:30:00.25Z = 11:30:00 CET
func Time(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) + LocalTime(t) }

// LocalTime returns the part of Time about the zone of this host, "" in UTC.
func LocalTime(t time.Time) string {
	local, layout := t.Local(), " = 15:04:05 MST"
	if _, offset := local.Zone(); offset == 0 {
		return ""
	}
	if local.Day() != t.UTC().Day() {
		layout = " = 2006-01-02 15:04:05 MST"
	}
	return local.Format(layout)
}

// timeInText matches a result of Time that is a word of a text, with the option whose value it may be.
var timeInText = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`(--[a-z-]+ |^|[ (])(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?Z)` +
		`(?: = (?:\d{4}-\d\d-\d\d )?\d\d:\d\d:\d\d [A-Za-z0-9+-]+)?`)
})

// ReplaceTimes returns a message with its times in another format. It works on the text, because findings are stored
// as text, and may come from a host in another zone. A time in a file name or after an option stays as it is.
func ReplaceTimes(message string, format func(time.Time) string) string {
	return timeInText().ReplaceAllStringFunc(message, func(found string) string {
		parts := timeInText().FindStringSubmatch(found)
		t, err := time.Parse(time.RFC3339Nano, parts[2])
		if err != nil || strings.HasPrefix(parts[1], "--") {
			return found
		}
		return parts[1] + format(t)
	})
}

// Count returns a number of things as messages have it: "1 blob", "2 blobs", "2 entries".
func Count[N int | int64](n N, thing string) string {
	if stem, ok := strings.CutSuffix(thing, "ry"); ok && n != 1 {
		thing = stem + "ries"
	} else if n != 1 {
		thing += "s"
	}
	return fmt.Sprintf("%d %s", n, thing)
}
