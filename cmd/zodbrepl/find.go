package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/lostwork"
	"zodbrepl/cmd/zodbrepl/internal/render"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/inventory"
	"zodbrepl/restore/browse/timeline"
)

func findCommand() *app.Command {
	c := lookCommand(&app.Command{
		Name:  "find",
		Usage: "find items by id, title or file name, or the uses of a class",
		Text: `Lists the items at or below PATH whose id, title or file name contain all
words of TEXT, whatever their order, case and accents, and then the commands
that get them. TEXT has no wildcards. It may also be a UID, or an address
with resolveuid.

Current content comes first, then Zope's tools, then the deleted items, also
those that went with a folder. For the time before the last pack, find reads
the earlier chains of all copies; --since ends that search. It lists at most
10,000 current and 10,000 deleted items. Finding nothing is no error.

Last come the items and names that a rollback has undone. For these, find
reads the chain before each rollback that is after --since.` + findClassText,
		Example: "zodbrepl find 'annual report' /Plone -r /var/backups/zodb",
		Usual:   "repository data class at since",
		Options: func() app.Options { return &findOptions{} },
		Run:     app.Each(runFind),
	})
	c.Arguments = []string{"[TEXT]", "[PATH]"}
	c.Unused = append(c.Unused, app.Unused{Options: "since", When: app.With("class"),
		Why: "cannot be used with --class, which reads one state of the database"})
	return c
}

type findOptions struct {
	objectOptions
	class string
}

func (o *findOptions) Flags() []cli.Flag {
	return o.objectFlags(o.sinceFlag("of the deleted items, list only those deleted"),
		app.TextFlag(&o.class, "class", "", "list the records that name a class which begins with `NAME`"))
}

func runFind(ctx context.Context, o *findOptions, out *ui.Console) error {
	if o.Given["class"] {
		return findClass(ctx, o, out)
	}
	return findText(ctx, &o.objectOptions, out)
}

// takeQuery returns the first argument with its query, and leaves the path as the only argument.
func takeQuery(o *objectOptions) (text string, q inventory.Query, err error) {
	if len(o.Arguments) > 0 {
		text = o.Arguments[0]
		o.Arguments = o.Arguments[1:]
	}
	q, ok := inventory.NewQuery(text)
	if !ok {
		return text, q, fault.New(fault.Usage, "find: TEXT is missing or empty").
			Remedy("give a part of an id, a title or a file name: zodbrepl find contract\n" +
				"ls lists all items of a folder")
	}

	_, isUID := graph.ParseUID(text)
	if strings.HasPrefix(text, "/") && !isUID && isBareWord(cmp.Or(o.Arguments...)) {
		return text, q, fault.New(fault.Usage, "find: TEXT comes before PATH").
			Remedy("give the arguments in the other order")
	}
	return text, q, nil
}

// isBareWord reports whether an argument may be a word of a text, and not a path.
func isBareWord(argument string) bool {
	_, isOID := graph.ParseMarkedOID(argument)
	_, isUID := graph.ParseUID(argument)
	return argument != "" && !strings.Contains(argument, "/") && !isOID && !isUID
}

// findText is find without --class.
func findText(ctx context.Context, o *objectOptions, out *ui.Console) error {
	text, query, err := takeQuery(o)
	if err != nil {
		return err
	}
	mayLackQuotes := isBareWord(cmp.Or(o.Arguments...))

	var m inventory.Matches
	p := newRowPrinter(o, out)
	defer p.printCommands()
	o.HasOneAttempt = true // it could not take its rows back
	err = o.look(ctx, p.progress, true, func(r browse.Request) (err error) {
		m, err = inventory.Find(ctx, r, query, func(a *browse.Answer, some []inventory.Match) error {
			advisor := o.Advisor()
			for i, item := range some {
				some[i].Command = o.suggest(advisor, lostwork.MatchCommand(item, o.at != ""), item.Origin)
				at := lostwork.LastMoment(item.Removal, item.LastTID)
				some[i].RestoreCommand = o.restoreCommand(advisor, item.ScriptName, at, item.Origin)
			}
			return p.print(a, func(w io.Writer, users render.Users) { printMatches(w, some, users, p) })
		})
		return err
	})
	if mayLackQuotes && errors.Is(err, timeline.ErrNotFound) {
		return fault.New(nil, "the second argument is PATH").Because(err).
			Remedy("a text with spaces needs quotes; a path begins with the site, as in /Plone/news")
	}
	if err != nil {
		return err
	}

	if hint := hintForText(text); hint != "" && len(m.Items) == 0 {
		m.Warnings = slices.Insert(m.Warnings, 0, hint)
	}
	return p.end(m, &m.Answer, matchSummary(m.Items))
}

func printMatches(w io.Writer, all []inventory.Match, users render.Users, p *rowPrinter) {
	for _, m := range all {
		name := cmp.Or(graph.Typable(m.Path), fmt.Sprintf("oid %#x", uint64(m.OID)))
		plain.Fprintf(w, "%s (%s)\n", name, typeAndTitle(m.Item))
		if m.FileName != "" {
			plain.Fprintf(w, "  has the file %q\n", m.FileName)
		}
		if m.LastChange != nil && !m.LastChange.Time.IsZero() {
			plain.Fprintf(w, "  changed at %s\n", users.Change(*m.LastChange))
		}
		if m.Removal != nil || m.IsDeleted && m.UndoneBy == nil {
			plain.Fprintf(w, "  %s\n", deletionText(m, users))
		}
		if m.UndoneBy != nil {
			plain.Fprintf(w, "  %s\n", undoneText(m))
		}
		p.addCommands(w, lostwork.MatchCommand(m, p.options.at != ""), m.Command, m.RestoreCommand)
	}
}

func deletionText(m inventory.Match, users render.Users) string {
	text := "deleted"
	if m.Folder != "" {
		text += " with " + graph.Typable(m.Folder)
	}
	if _, isOID := graph.ParseMarkedOID(m.ScriptName); isOID && m.Folder != "" {
		text += " (oid " + m.ScriptName + ")"
	}
	if m.Removal == nil {
		return fmt.Sprintf("%s after %s; it is not known when or by whom", text, ui.LocalTIDTime(m.LastTID))
	}
	return text + " at " + users.Change(*m.Removal)
}

func undoneText(m inventory.Match) string {
	text := "undone"
	if m.Folder != "" && m.Removal == nil {
		text += " with " + graph.Typable(m.Folder)
	}
	if m.UndoneBy.At.IsZero() {
		return text + " by a rollback after " + ui.LocalTIDTime(m.UndoneBy.Undone)
	}
	return text + " by a rollback at " + ui.LocalTime(m.UndoneBy.At)
}

func matchSummary(all []inventory.Match) string {
	deleted, undone := 0, 0
	for _, m := range all {
		if m.UndoneBy != nil {
			undone++
		} else if m.IsDeleted {
			deleted++
		}
	}

	summary := fault.Count(len(all), "item") + " found"
	if len(all) > 0 {
		summary += fmt.Sprintf(": %d current, %d deleted", len(all)-deleted-undone, deleted)
	}
	if undone > 0 {
		summary += fmt.Sprintf(", %d undone by a rollback", undone)
	}
	return summary
}
