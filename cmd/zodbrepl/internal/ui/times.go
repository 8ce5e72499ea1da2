package ui

import (
	"os"
	"sync"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/timezone"
)

// TimeText returns a time as messages show it; "-" for the zero time.
func TimeText(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return fault.Time(t)
}

// TIDTimeText is the time of a transaction; there is none for tid 0.
func TIDTimeText(tid filestorage.TID) string {
	if tid == 0 {
		return "-"
	}
	return TimeText(tid.Time())
}

// LocalTime returns a time in seconds, in the zone of this host. A person at a terminal gets the zone of the site, if
// it has one: the times that this person types are in that zone.
func LocalTime(t time.Time) string {
	zone := time.Local
	if isAtTerminal() {
		zone = timezone.SiteOr(zone)
	}
	return t.In(zone).Format("2006-01-02 15:04:05 MST")
}

var isAtTerminal = sync.OnceValue(func() bool { return IsTerminal(os.Stdout) })

// LocalTIDTime is LocalTime for a transaction; "-" for tid 0.
func LocalTIDTime(tid filestorage.TID) string {
	if tid == 0 {
		return "-"
	}
	return LocalTime(tid.Time())
}
