package main

import (
	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/sitescript"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/browse"
)

// restoreCommand returns the command for an item of a browse.ScriptName, "" if that is empty.
func (o *objectOptions) restoreCommand(a app.Advisor, name, at string, from browse.Origin) string {
	if name == "" {
		return ""
	}
	return o.suggestScript(a, sitescript.RestoreItem(name, "--at", at), from)
}

// suggestScript returns a command of restore_item.py with the options that select the backups.
func (o *objectOptions) suggestScript(a app.Advisor, c fault.Command, from browse.Origin) string {
	if from.Data == "" {
		return o.suggest(a, c, from)
	}

	// The script reads the live file through the site, and needs the backups after a pack.
	if o.IsRepositoryTyped {
		c = c.With("-r", site.Absolute(o.Repository))
	}
	return a.Complete(c).String()
}

// scriptCommands are the commands of restore_item.py that follow a result.
type scriptCommands struct {
	reverts []string
	restore string // "": there is none
	// isRestoreForm reports that restore has the placeholders PATH and MOMENT.
	isRestoreForm bool
}

// print prints the commands, and explains their placeholders. Other programs read the rows of a pipe, so the commands
// then go to stderr.
func (s scriptCommands) print(out *ui.Console) {
	w := out.Stderr
	if ui.IsTerminal(out.Stdout) {
		w = out.Stdout
	} else if out.LogFormat == "json" {
		return
	}
	if out.JSON || s.reverts == nil && s.restore == "" {
		return
	}

	if s.reverts != nil {
		plain.Fprintf(w, "to revert these and later edits and deletions in the running Plone (try --dry-run):\n")
	}
	for _, command := range s.reverts {
		plain.Fprintf(w, "  %s\n", command)
	}
	if s.restore != "" {
		plain.Fprintf(w, "to put a deleted item back into the running Plone:\n  %s\n", s.restore)
	}
	if s.isRestoreForm {
		plain.Fprintf(w, "  repeat PATH --at MOMENT for further rows; for an item that was deleted with a folder, "+
			"give that folder\n")
	}
	for _, note := range sitescript.RestoreItem().Notes() {
		plain.Fprintf(w, "  %s\n", note)
	}
}
