package moment

import (
	"regexp"
	"strconv"
	"sync"
)

// pattern returns a function that matches a whole text, in either case, and returns the groups or nil. It is compiled
// on first use: most commands parse no moment.
func pattern(expression string) func(string) []string {
	compiled := sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`(?i)^(?:` + expression + `)$`) })
	return func(s string) []string { return compiled().FindStringSubmatch(s) }
}

// number returns the value of a group of a few digits, 0 if it is empty.
func number(digits string) int {
	n, _ := strconv.Atoi(digits)
	return n
}
