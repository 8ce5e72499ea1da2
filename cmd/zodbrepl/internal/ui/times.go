package ui

import (
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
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

// LocalTime returns a time in seconds, in the zone of this host.
func LocalTime(t time.Time) string { return t.Local().Format("2006-01-02 15:04:05 MST") }

// LocalTIDTime is LocalTime for a transaction; "-" for tid 0.
func LocalTIDTime(tid filestorage.TID) string {
	if tid == 0 {
		return "-"
	}
	return LocalTime(tid.Time())
}
