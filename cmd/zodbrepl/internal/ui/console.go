package ui

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"

	"golang.org/x/term"

	"zodbrepl/filestorage/objects"
	"zodbrepl/internal/notify"
	"zodbrepl/internal/text/plain"
)

// OutputOptions say how a command prints its result and its log.
type OutputOptions struct {
	JSON, Verbose       bool
	LogFormat, LogLevel string
}

// Console is the standard output and the standard error of a command for one database.
type Console struct {
	OutputOptions
	Stdout, Stderr io.Writer
	Storage        string // the name of the database if it is one of several: the log and the error have it
	// Notifier has the hooks, too. It is nil outside of a job.
	Notifier *notify.Notifier
	Filters  []func(slog.Handler) slog.Handler // the log passes through each, the last one first
}

// IsTerminal reports whether w is a terminal, which a person reads.
func IsTerminal(w io.Writer) bool {
	f := fileOf(w)
	return f != nil && term.IsTerminal(int(f.Fd()))
}

// fileOf returns the file that w is or wraps, or nil.
func fileOf(w io.Writer) *os.File {
	if wrapper, ok := w.(interface{ Unwrap() io.Writer }); ok {
		return fileOf(wrapper.Unwrap())
	}
	f, _ := w.(*os.File)
	return f
}

// Report prints a result as JSON with --json, else through text.
func (c *Console) Report(result any, text func(w io.Writer)) error {
	if c.JSON {
		return PrintDocument(c.Stdout, result)
	}
	text(c.ResultWriter())
	return nil
}

// ResultWriter returns the writer of a result. Foreign text in it does not command the terminal; JSON is exact.
func (c *Console) ResultWriter() io.Writer {
	if c.JSON {
		return c.Stdout
	}
	return &plain.Writer{W: c.Stdout}
}

// Quietly is Report for commands that cron runs: see IsShown.
func (c *Console) Quietly(result any, text func(w io.Writer)) error {
	if !c.IsShown() {
		return nil
	}
	return c.Report(result, text)
}

// IsShown reports whether a command that cron runs prints its result: as JSON, to a terminal, or when verbose.
func (c *Console) IsShown() bool { return c.JSON || c.Verbose || IsTerminal(c.Stdout) }

// NextLines returns the alternatives of a next step, safe to print.
func NextLines(next string) (lines []string) {
	for line := range strings.SplitSeq(next, "\n") {
		if line != "" {
			lines = append(lines, plain.Line(line))
		}
	}
	return lines
}

// PrintNext prints each alternative of a next step after the label.
func PrintNext(w io.Writer, indentation, next string) {
	for _, line := range NextLines(next) {
		plain.Fprintf(w, "%snext: %s\n", indentation, line)
	}
}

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
