// Package units formats sizes and durations for people, in the same way for the command line and the status page.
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
	const day = 24 * time.Hour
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
