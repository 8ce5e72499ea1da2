// Package units parses and formats sizes and durations for people, in the same way for options, settings, URLs and the
// status page.
package units

import (
	"fmt"
	"time"
)

// Bytes returns a size with a binary unit: "1.5 MiB".
func Bytes(n int64) string {
	switch {
	case n < 1<<10:
		return fmt.Sprintf("%d B", n)
	case n < 1<<20:
		return fmt.Sprintf("%.1f KiB", float64(n)/(1<<10))
	case n < 1<<30:
		return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
	}
	return fmt.Sprintf("%.2f GiB", float64(n)/(1<<30))
}

// Duration returns a length of time in one unit, rounded down: "90s", "3 days".
func Duration(d time.Duration) string {
	for _, u := range []struct {
		unit  time.Duration
		name  string
		below int
	}{{time.Second, "s", 120}, {time.Minute, "m", 120}, {time.Hour, "h", 48}, {day, " days", 14},
		{7 * day, " weeks", 9}, {30 * day, " months", 24}} {
		if n := int(d / u.unit); n < u.below {
			return fmt.Sprintf("%d%s", n, u.name)
		}
	}
	return fmt.Sprintf("%d years", int(d/(365*day)))
}

// Elapsed returns a measured length of time, for which one unit is too coarse: "35ms", "2.5s", "5m1s".
func Elapsed(d time.Duration) string {
	switch {
	case d < time.Second:
		return d.Round(time.Millisecond).String()
	case d < 10*time.Second:
		return d.Round(time.Second / 10).String()
	}
	return d.Round(time.Second).String()
}

// Seconds returns a number of seconds, as the JSON documents have it, like Elapsed.
func Seconds(s float64) string { return Elapsed(fromSeconds(s)) }

func fromSeconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// CompareBytes returns two sizes that a message compares: like Bytes, but exact if rounding would hide the difference.
func CompareBytes(a, b int64) (string, string) {
	if a != b && Bytes(a) == Bytes(b) {
		return fmt.Sprintf("%d B", a), fmt.Sprintf("%d B", b)
	}
	return Bytes(a), Bytes(b)
}

// CompareSeconds is CompareBytes for two numbers of seconds.
func CompareSeconds(a, b float64) (string, string) {
	if a != b && Seconds(a) == Seconds(b) {
		return fromSeconds(a).String(), fromSeconds(b).String()
	}
	return Seconds(a), Seconds(b)
}
