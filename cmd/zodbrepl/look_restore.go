package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/sitescript"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/browse"
)

// maxRestoreHints is how many commands a pipe's reader gets on stderr.
const maxRestoreHints = 10

// restoreHints prints the commands that put deleted items back into Plone.
//
// A terminal shows each below its row. Other programs read the rows of a pipe, so its commands go to stderr.
type restoreHints struct {
	out        *ui.Console
	isTerminal bool
	isInRows   bool     // a row has a command
	first      []string // the commands that were kept
	hasMore    bool
}

func newRestoreHints(out *ui.Console) *restoreHints {
	return &restoreHints{out: out, isTerminal: ui.IsTerminal(out.Stdout)}
}

// restoreCommand returns the command for an item of a browse.ScriptName, "" if that is empty.
func (o *objectOptions) restoreCommand(a app.Advisor, name, at string, from browse.Origin) string {
	if name == "" {
		return ""
	}

	c := sitescript.RestoreItem(name, "--at", at)
	if from.Data == "" {
		return o.suggest(a, c, from)
	}

	// The script reads the live file through the site, and needs the backups after a pack.
	if o.IsRepositoryTyped {
		c = c.With("-r", site.Absolute(o.Repository))
	}
	return a.Complete(c).String()
}

// add prints a command below a row, or keeps it for end. The command may be empty.
func (h *restoreHints) add(row io.Writer, command string) {
	if command == "" || !h.isTerminal {
		h.keep(command)
		return
	}

	h.isInRows = true
	plain.Fprintf(row, "  %s\n", command)
}

// keep leaves a command to end. The command may be empty.
func (h *restoreHints) keep(command string) {
	switch {
	case command == "" || slices.Contains(h.first, command): // the items of one deleted folder have the same
	case len(h.first) == maxRestoreHints:
		h.hasMore = true
	default:
		h.first = append(h.first, command)
	}
}

// end prints the commands that were kept, and explains their placeholders.
func (h *restoreHints) end() {
	if !h.isInRows && h.first == nil || h.out.LogFormat == "json" {
		return
	}

	var text strings.Builder
	if h.isInRows {
		fmt.Fprintln(&text, "restore_item.py puts an item back into the running Plone:")
	} else {
		fmt.Fprintln(&text, "to put an item back into the running Plone:")
	}
	for _, command := range h.first {
		plain.Fprintf(&text, "  %s\n", command)
	}
	if h.hasMore {
		fmt.Fprintln(&text, "  a terminal and --json show the commands of the other items too")
	}
	for _, note := range sitescript.RestoreItem().Notes() {
		plain.Fprintf(&text, "  %s\n", note)
	}
	fmt.Fprint(h.out.Stderr, text.String())
}
