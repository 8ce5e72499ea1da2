package triage

import (
	"cmp"
	"slices"
)

// Level is a state in the convention of monitoring plug-ins. Its value is their exit code.
type Level int

// The levels.
const (
	OK Level = iota
	Warning
	Critical
	Unknown
)

// MarshalText implements encoding.TextMarshaler.
func (l Level) MarshalText() ([]byte, error) { return []byte(l.String()), nil }

func (l Level) String() string { return [...]string{"OK", "WARNING", "CRITICAL", "UNKNOWN"}[l] }

// Worst returns the level that counts of several. What is not known may be as bad as anything but CRITICAL.
func Worst(levels ...Level) Level {
	order := []Level{OK, Warning, Unknown, Critical}
	return slices.MaxFunc(append(levels, OK), func(a, b Level) int {
		return cmp.Compare(slices.Index(order, a), slices.Index(order, b))
	})
}

// Graver compares two levels for a list that begins with the gravest.
func Graver(a, b Level) int {
	switch {
	case a == b:
		return 0
	case Worst(a, b) == a:
		return -1
	}
	return 1
}
