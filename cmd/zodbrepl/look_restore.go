package main

import (
	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/sitescript"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/browse"
)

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

// printScript prints the command of a script, and explains its placeholders. Other programs read the rows of a pipe,
// so the command then goes to stderr.
func printScript(out *ui.Console, purpose, command string, notes ...string) {
	w := out.Stderr
	if ui.IsTerminal(out.Stdout) {
		w = out.Stdout
	} else if out.LogFormat == "json" {
		return
	}

	plain.Fprintf(w, "%s:\n  %s\n", purpose, command)
	for _, note := range append(notes, sitescript.RestoreItem().Notes()...) {
		plain.Fprintf(w, "  %s\n", note)
	}
}

// printRestore prints the command that puts deleted items back into Plone, unless it is empty.
func printRestore(out *ui.Console, command string, notes ...string) {
	if command != "" {
		printScript(out, "to put a deleted item back into the running Plone", command, notes...)
	}
}
