package fault

import (
	"regexp"
	"sync"
)

// withoutNames blanks the names that a run generates: stamps of increments, names of entries, tids and random ids.
func withoutNames(value string) string { return names().ReplaceAllString(value, "#") }

// withoutNumbers also blanks quantities, times and the local port of a connection. The address of a host stays, and so
// does a digit inside a name or a path.
func withoutNumbers(text string) string {
	return withoutNames(numbers().ReplaceAllString(text, "$1$2#"))
}

var (
	names = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`\d{4}(-\d\d){5}|\d{5}-\d{10}|\b[0-9a-f]{16,}\b`)
	})
	numbers = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`(^|[\s=("']|":)(?:(\d+\.\d+\.\d+\.\d+\b)|\d[\w.:%µ-]*)|:\d+->`)
	})
)
