package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/render"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/period"
)

// namingLimit is how long the search for the changed items may delay a command. Tests change it.
var namingLimit = 15 * time.Second

// shownItems is how many items a command prints. Its JSON has all, and so has the listing of rejoin.
const shownItems = 20

// lostWork is the report of the items that only a former master has, or that a recovery undoes.
// The zero value prints nothing.
type lostWork struct {
	*period.Work
	// source are the options with which a command reads the saved file; nil: it is not saved yet.
	source   []any
	isUndone bool
}

// findLostWork reads the work after a transaction in a Data.fs that is about to lose it. No content of the database
// makes it fail.
func findLostWork(ctx context.Context, p *ui.StepProgress, data string, since filestorage.TID) (work *period.Work) {
	ctx, cancel := context.WithTimeoutCause(ctx, namingLimit, fmt.Errorf("the search was ended after %s", namingLimit))
	defer cancel()
	defer p.End()
	defer func() {
		if failure := recover(); failure != nil {
			work = &period.Work{IsPartial: true, Problems: []string{fmt.Sprint("internal error: ", failure)}}
		}
	}()

	r := p.Request()
	r.Data, r.Since = data, since
	return new(period.WorkSince(ctx, r))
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
	l.addCommands()
	var text strings.Builder
	l.print(&text, len(l.Items))
	return text.String()
}

// addCommands gives each item the commands that get it out of the saved file.
func (l lostWork) addCommands() {
	for i, it := range l.Items {
		for _, c := range commandsFor(it) {
			l.Items[i].Commands = append(l.Items[i].Commands, c.With(l.source...).String())
		}
	}
}

// selecting returns the options that select the last state of an item.
func selecting(it period.ChangedItem) []any {
	which := itemOptions(it.Item, it.HadPath)
	if it.Kind != browse.Deleted {
		return which
	}
	return append(which, "--at", lastMoment(it.LastChange, it.LastTID))
}

// exportOf returns the command that exports the last state of an item.
func exportOf(it period.ChangedItem) fault.Command {
	return fault.Run("export", selecting(it)...).With("--cut-parents", "-o", exportName(it.Item))
}

func commandsFor(it period.ChangedItem) (all []fault.Command) {
	which := selecting(it)
	for _, f := range it.Files {
		dump := fault.Run("dump", which...)
		if len(it.Files) > 1 || it.HasMembers {
			dump = dump.With("--field", f.Field)
		}
		all = append(all, dump.With("-o", f.Name))
	}
	// The import of a folder or a tool that the new master has too would replace the work that was done there since.
	if it.Kind != browse.Created && (it.HasMembers || it.IsTool) || it.Path == "/" {
		return append(all, fault.Run("show", which...))
	}
	return append(all, exportOf(it))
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
	if l.source != nil && (l.IsPartial || len(l.Items) > limit) {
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
	printChangedItems(w, items[:min(len(items), limit)], render.NewUsers(l.Logins))
	if more := len(items) - limit; more > 0 {
		plain.Fprintf(w, "and %s\n", fault.Count(more, "more item"))
	}
}

func printChangedItems(w io.Writer, items []period.ChangedItem, users render.Users) {
	for _, it := range items {
		plain.Fprintf(w, "%s (%s)\n  %s\n", graph.Typable(it.Path), typeAndTitle(it.Item), itemChangeText(it, users))
		for _, command := range it.Commands {
			plain.Fprintf(w, "  %s\n", command)
		}
	}
}

func itemChangeText(it period.ChangedItem, users render.Users) string {
	if it.Kind == browse.Deleted && it.LastChange == nil {
		return fmt.Sprintf("deleted after %s; it is not known when or by whom", ui.LocalTIDTime(it.LastTID))
	}

	text := it.Kind
	if it.Kind == browse.Unknown {
		text = "perhaps created or changed"
	}
	if it.FormerPath != "" {
		text += " from " + graph.Typable(it.FormerPath)
	}

	var names []string
	for _, user := range it.Users {
		names = append(names, users.Text(user))
	}
	if names != nil {
		text += " by " + strings.Join(names, ", ")
	}
	if it.LastChange != nil {
		text += ", " + ui.LocalTime(it.LastChange.Time)
	}
	if it.Changed != nil {
		text += ": " + strings.Join(it.Changed, ", ")
	}
	return text
}
