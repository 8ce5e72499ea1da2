package main

import (
	"io"
	"log/slog"
	"os"
	"strings"
	"time"

	"golang.org/x/term"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/notify"
	"zodbrepl/internal/plain"
)

// outputOptions say how a command prints its result and its log.
type outputOptions struct {
	json, verbose       bool
	logFormat, logLevel string
}

// console is the standard output and the standard error of a command for one database.
type console struct {
	outputOptions
	stdout, stderr io.Writer
	storage        string // the name of the database if it is one of several: the log and the error have it
	// notifier has the hooks, too. It is nil outside of a job.
	notifier *notify.Notifier
	filters  []func(slog.Handler) slog.Handler // the log passes through each, the last one first
}

// isTerminal reports whether w is a terminal, which a person reads.
func isTerminal(w io.Writer) bool {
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

// report prints a result as JSON with --json, else through text.
func (c *console) report(result any, text func(w io.Writer)) error {
	if c.json {
		return printDocument(c.stdout, result)
	}
	text(c.resultWriter())
	return nil
}

// resultWriter returns the writer of a result. Foreign text in it does not command the terminal; JSON is exact.
func (c *console) resultWriter() io.Writer {
	if c.json {
		return c.stdout
	}
	return &plain.Writer{W: c.stdout}
}

// quietly is report for commands that cron runs: see isShown.
func (c *console) quietly(result any, text func(w io.Writer)) error {
	if !c.isShown() {
		return nil
	}
	return c.report(result, text)
}

// isShown reports whether a command that cron runs prints its result: as JSON, to a terminal, or when verbose.
func (c *console) isShown() bool { return c.json || c.verbose || isTerminal(c.stdout) }

// nextLines returns the alternatives of a next step, safe to print.
func nextLines(next string) (lines []string) {
	for line := range strings.SplitSeq(next, "\n") {
		if line != "" {
			lines = append(lines, plain.Line(line))
		}
	}
	return lines
}

// printNext prints each alternative of a next step after the label.
func printNext(w io.Writer, indentation, next string) {
	for _, line := range nextLines(next) {
		plain.Fprintf(w, "%snext: %s\n", indentation, line)
	}
}

func timeText(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return fault.Time(t)
}

// tidTimeText is the time of a transaction; there is none for tid 0.
func tidTimeText(tid filestorage.TID) string {
	if tid == 0 {
		return "-"
	}
	return timeText(tid.Time())
}
