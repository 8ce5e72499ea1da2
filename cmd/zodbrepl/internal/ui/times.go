package ui

import (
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

// LocalTime returns a time in seconds, in the zone of the site, or else of this host. The times that a person types
// are in the zone of the site too.
func LocalTime(t time.Time) string {
	return t.In(timezone.SiteOr(time.Local)).Format("2006-01-02 15:04:05 MST")
}

// LocalTIDTime is LocalTime for a transaction; "-" for tid 0.
func LocalTIDTime(tid filestorage.TID) string {
	if tid == 0 {
		return "-"
	}
	return LocalTime(tid.Time())
}
