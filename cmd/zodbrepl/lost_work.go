package main

import (
	"context"
	"io"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/lostwork"
	"zodbrepl/cmd/zodbrepl/internal/render"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/browse/period"
)

// shownItems is how many items a command prints. Its JSON has all, and so has the listing of rejoin.
const shownItems = 20

// lostWork is the report of the items that only a former master has, or that a recovery undoes.
// The zero value prints nothing.
type lostWork struct {
	*period.Work
	// source are the options with which a command reads the saved file; nil: it is not saved yet.
	source   []any
	isUndone bool
	isOfLs   bool // the report is that of ls, so it does not refer to ls
	// isWorklist puts the commands of each item below its row, so that they can all be run.
	isWorklist bool
}

// findLostWork is lostwork.Find with a progress bar.
func findLostWork(ctx context.Context, p *ui.StepProgress, data string, since filestorage.TID) *period.Work {
	defer p.End()
	return lostwork.Find(ctx, p.Request(), data, since)
}

// optionsForBackups returns the options with which a suggested command finds the backups: those of the configuration,
// and a repository unless that is "". The saved end of a Data.fs needs them after a pack.
func optionsForBackups(c *app.Common, repository string) (options []any) {
	command := fault.Run("ls")
	if repository != "" {
		command = command.With("-r", site.Absolute(repository))
	} else if c.Storage == "" {
		return nil
	}
	for _, arg := range c.Advisor().Complete(command).Args() {
		options = append(options, arg)
	}
	return options
}

// savedOptions returns the options with which a command reads a saved file: a whole Data.fs, or its end.
func savedOptions(c *app.Common, saved string, isWhole bool) []any {
	options := []any{"-f", saved}
	switch {
	case isWhole:
		return options
	case c.Storage != "" && c.DB.Configured.Has(c.DB.From):
		return append(options, optionsForBackups(c, "")...)
	}
	return append(options, optionsForBackups(c, c.From)...)
}

// summarise returns all items, for the listing of the saved file that the options source read.
func (l *lostWork) summarise(source []any) string {
	l.source = source
	lostwork.AddCommands(l.Work, source)
	var text strings.Builder
	lostWork{Work: l.Work, source: source, isUndone: l.isUndone, isWorklist: true}.print(&text, len(l.Items))
	return text.String()
}

// print prints at most limit items, and how to get those that are missing.
func (l lostWork) print(w io.Writer, limit int) {
	if l.Work == nil {
		return
	}
	if l.Items != nil || !l.IsPartial {
		l.printItems(w, limit)
	}
	if l.IsPartial {
		plain.Fprintf(w, "not all changed items could be named: %s\n", l.Problems[len(l.Problems)-1])
	}
	if l.source != nil && !l.isOfLs && (l.IsPartial || len(l.Items) > limit) {
		plain.Fprintf(w, "to list all items: %s\n", fault.Run("ls", l.source...))
	}
}

func (l lostWork) printItems(w io.Writer, limit int) {
	items, which := l.Items, "the lost"
	if l.isUndone {
		which = "these"
	}
	plain.Fprintf(w, "%s transactions changed %s (not counting comments, portlets and most settings)\n", which,
		fault.Count(len(items), "item"))

	var footer lostwork.Footer
	for _, it := range items[:min(len(items), limit)] {
		printChangedItem(w, it, render.NewUsers(l.Logins))
		if l.isWorklist {
			for _, command := range it.Commands {
				plain.Fprintf(w, "  %s\n", command)
			}
		} else if l.source != nil {
			footer.Add(w, lostwork.CommandsFor(it, l.source)...)
		}
	}
	if more := len(items) - limit; more > 0 {
		plain.Fprintf(w, "and %s\n", fault.Count(more, "more item"))
	}
	footer.Print(w, func(form fault.Command) string { return form.With(l.source...).String() })
}
