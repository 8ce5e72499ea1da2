package plain

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

// Fprintf is fmt.Fprintf with each argument as Line returns it: only the format begins a line, or a column of a table.
func Fprintf(w io.Writer, format string, args ...any) (int, error) {
	if false {
		_ = fmt.Sprintf(format, args...) // so that go vet checks the calls
	}
	safe := slices.Clone(args)
	for i, arg := range args {
		switch arg.(type) {
		case int, int64, uint64:
		default:
			safe[i] = argument{arg}
		}
	}
	return fmt.Fprintf(w, format, safe...)
}

// argument escapes a value after its verb has formatted it, so that %q escapes nothing twice.
type argument struct{ value any }

// Format implements fmt.Formatter.
func (a argument) Format(f fmt.State, verb rune) {
	_, _ = io.WriteString(f, Line(fmt.Sprintf(fmt.FormatString(f, verb), a.value))) // a State does not fail
}

// Lines is Line for a text whose line breaks are our own, and stay.
func Lines(s string) string {
	lines := strings.Split(s, "\n")
	for i, line := range lines {
		lines[i] = Line(line)
	}
	return strings.Join(lines, "\n")
}
