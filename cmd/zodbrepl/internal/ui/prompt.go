package ui

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"zodbrepl/filestorage/objects"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/internal/text/plain"
)

// shownProblems is the number of damaged objects, ranges or files that are printed.
const shownProblems = 50

// PrintSome prints the first lines of a list of count things.
func PrintSome[T any](w io.Writer, label string, some []T, count int64) {
	for _, line := range some[:min(len(some), shownProblems)] {
		plain.Fprintf(w, "%s %s\n", label, fmt.Sprint(line))
	}
	if more := count - int64(min(len(some), shownProblems)); more > 0 {
		plain.Fprintf(w, "%s and %d more; --json lists up to %d\n", label, more, objects.Listed)
	}
}

// Wrap breaks text into lines of at most width columns, except for a word that is longer.
func Wrap(text string, width int) (lines []string) {
	line := ""
	for word := range strings.FieldsSeq(text) {
		if line != "" && utf8.RuneCountInString(line+word) >= width {
			lines = append(lines, line)
			line = ""
		}
		line = strings.TrimLeft(line+" "+word, " ")
	}
	return append(lines, line)
}

var ErrNoAnswer = errors.New("no recovery point was chosen")

// ReadLine asks a question, and returns the line that is typed. A signal ends the wait. otherwise is the next step if
// the input ends.
func ReadLine(ctx context.Context, in *bufio.Reader, w io.Writer, question, otherwise string) (string, error) {
	plain.Fprintf(w, "%s ", question)
	line, err := Interruptible(ctx, func() (string, error) { return in.ReadString('\n') })
	if err != nil {
		fmt.Fprintln(w)
		return "", cmp.Or[error](ctx.Err(),
			fault.New(fault.Usage, "").Because(ErrNoAnswer).Keeping("nothing was written").Remedy("%s", otherwise))
	}
	return strings.TrimSpace(line), nil
}

// Interruptible returns the result of do, or the error of ctx if a signal arrives while do waits, as it does for a
// file that is a FIFO. do must be safe to abandon.
func Interruptible[T any](ctx context.Context, do func() (T, error)) (T, error) {
	return timeout.Get(ctx, timeout.Limit{}, do, nil)
}
