package ui

import (
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
)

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

func LocalTime(t time.Time) string { return t.Local().Format("2006-01-02 15:04:05 MST") }

func LocalTIDTime(tid filestorage.TID) string {
	if tid == 0 {
		return "-"
	}
	return LocalTime(tid.Time())
}
