package setup

import (
	"cmp"
	"fmt"
	"io"

	"zodbrepl/cmd/zodbrepl/internal/setup/worker"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/text/plain"
)

// shown is how much of the Result is printed already.
type shown struct {
	isSetup           bool // the configuration and the preflight, after which init acts
	written, warnings int
}

func printLine(w io.Writer, label, text string) {
	if text != "" {
		plain.Fprintf(w, "%-11s %s\n", label, text)
	}
}

// say prints a line at once, unless the result is JSON.
func (h *host) say(label, format string, args ...any) {
	if !h.JSON {
		printLine(h.out.ResultWriter(), label, fmt.Sprintf(format, args...))
	}
}

// did is say for a step that belongs to the result.
func (h *host) did(step, format string, args ...any) {
	h.Done = append(h.Done, step+": "+fmt.Sprintf(format, args...))
	h.say(step, format, args...)
}

// progress returns a function that shows the events of a task, and one that removes its bar.
func (h *host) progress(label string) (tell func(worker.Event), end func()) {
	bar := &ui.StepProgress{Out: h.out, Command: label}
	return func(e worker.Event) {
		if e.Note == "" {
			bar.Set(e.Done, e.Total)
			return
		}
		bar.End()
		h.say(label, "%s", e.Note)
	}, bar.End
}

// print prints the result of a run that has printed nothing yet.
func (h *host) print(w io.Writer) {
	h.printSetup(w)
	h.printSteps(w)
}

// printSetup prints the configuration and the result of the preflight.
func (h *host) printSetup(w io.Writer) {
	printLine(w, "read", h.SiteConfig)
	h.printWritten(w)
	if !h.hasWritten(h.Config) {
		printLine(w, "unchanged", h.Config)
	}
	printLine(w, "retention", h.retention)
	printLine(w, "patches", h.patches)
	h.printWarnings(w)
	for _, db := range h.Databases {
		fmt.Fprintln(w)
		db.print(w)
	}
}

func (db *initDatabase) print(w io.Writer) {
	printLine(w, "database", db.Name)
	printLine(w, "data", db.Data)
	printLine(w, "blobs", cmp.Or(db.Blobs, "none: the storage has no blob-dir"))
	printLine(w, "repository", db.Repository)
	for _, target := range db.Targets {
		printLine(w, "target", target)
	}
	printLine(w, "key", db.Key)
	printLine(w, "preflight", fmt.Sprintf("%s for the user %s", db.Level, db.Account))
	for _, f := range db.Findings {
		if f.Level != triage.OK {
			plain.Fprintf(w, "  %s - %s\n", f.Level, f.Text)
			ui.PrintNext(w, "    ", f.Next.String())
		}
	}
}

func (h *host) printWritten(w io.Writer) {
	for _, path := range h.Written[h.shown.written:] {
		printLine(w, "wrote", path)
	}
	h.shown.written = len(h.Written)
}

func (h *host) printWarnings(w io.Writer) {
	for _, warning := range h.Warnings[h.shown.warnings:] {
		printLine(w, "warning", warning)
	}
	h.shown.warnings = len(h.Warnings)
}

// printRest prints what has been added to the result since printSetup.
func (h *host) printRest(w io.Writer) {
	h.printWritten(w)
	h.printWarnings(w)
	h.printSteps(w)
}

func (h *host) printSteps(w io.Writer) {
	heading := "Next, on this host:"
	if h.Level > triage.Warning {
		heading = "When the problems are corrected, on this host:"
	}
	printSteps(w, heading, h.Here)
	printSteps(w, "On the standby:", h.OnStandby)
}
