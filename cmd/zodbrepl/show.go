package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/render"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/browse"
)

func showCommand() *app.Command {
	return lookCommand(&app.Command{
		Name:  "show",
		Usage: "show the attributes, history or referrers of an object",
		Text: `Prints the attributes of an object. Long values are shortened; dump --field
writes a whole text. For a page of Volto, it also prints the text. If a pack
has removed the object, it searches the earlier chains of all copies.

--history lists its revisions, the last first, with the user and the changed
attributes. It reads the earlier chains of all copies for the time before
the last pack; --since ends that search.

--diff implies --history, and adds the old and the new values. In a text or a
page of Volto, it marks the [-removed-] and the {+added+} words. If a change
is too large to show, it prints the commands that write both versions.

--referrers lists the objects that refer to it, and its path from the root.
This reads every object of the database. It also works for the oid of an
object that is missing, as in a POSKeyError.`,
		Example: "zodbrepl show /Plone/news/item --history -r /var/backups/zodb",
		Usual:   "repository data at history diff referrers",
		Unused: []app.Unused{
			{Options: "since", Why: "requires --history",
				When: func(v *app.Values) bool { return !v.IsOn("history") && !v.IsOn("diff") }},
			{Options: "referrers", Why: "cannot be used with --history",
				When: func(v *app.Values) bool { return v.IsOn("history") }},
			{Options: "referrers", Why: "cannot be used with --diff",
				When: func(v *app.Values) bool { return v.IsOn("diff") }},
		},
		Options: func() app.Options { return &showOptions{} },
		Run:     app.Each(runShow),
	})
}

type showOptions struct {
	objectOptions
	history, diff, referrers bool
}

func (o *showOptions) Flags() []cli.Flag {
	return o.objectFlags(app.BoolFlag(&o.history, "history", "list the revisions of the object"),
		app.BoolFlag(&o.diff, "diff", "list the revisions with their old and new values"),
		o.sinceFlag("with --history, list only the revisions"),
		app.BoolFlag(&o.referrers, "referrers", "list what refers to the object, and its path from the root"))
}

func runShow(ctx context.Context, o *showOptions, out *ui.Console) error {
	if o.history || o.diff {
		return showHistory(ctx, o, out)
	}

	ask, details := browse.Show, printAttributes
	if o.referrers {
		ask, details = browse.Referrers, printReferrers
	}
	var res browse.Object
	err := o.look(ctx, o.NewProgress(out), !o.referrers, func(r browse.Request) (err error) {
		res, err = ask(ctx, r)
		return err
	})
	if err != nil {
		return err
	}
	return reportObject(out, res, res, details)
}

// reportObject prints an object and its details, or in JSON the document.
func reportObject(out *ui.Console, document any, o browse.Object, details func(*ui.Table, browse.Object)) error {
	return render.ReportAnswer(out, document, &o.Answer, func(w io.Writer, t *ui.Table) {
		if o.Item.LastChange != nil {
			printItem(w, o.Item)
			printLastChange(w, o.Item, render.NewUsers(o.Logins))
			fmt.Fprintln(w)
		}
		t.KeepsLast = true
		details(t, o)
	})
}

func printItem(w io.Writer, item browse.Item) {
	plain.Fprintf(w, "%s (oid %#x, %s)\n", typeAndTitle(item), uint64(item.OID), item.Class)
}

func printLastChange(w io.Writer, item browse.Item, users render.Users) {
	plain.Fprintf(w, "last changed at %s\n", users.Change(*item.LastChange))
}

func printAttributes(t *ui.Table, o browse.Object) {
	for _, a := range o.Attributes {
		t.Add(a.Name, a.Value)
	}
	t.Flush()
	if o.Paragraphs != nil {
		plain.Fprintf(t.W, "\nthe text of the page:\n")
	}
	for _, paragraph := range o.Paragraphs {
		plain.Fprintf(t.W, "  %s\n", strings.Join(strings.Fields(paragraph), " "))
	}
}

func printReferrers(t *ui.Table, o browse.Object) {
	places := func(title string, all []browse.Place) {
		plain.Fprintf(t.W, "\n%s\n", title)
		for _, p := range all {
			where := fmt.Sprintf("%s (%s)", p, cmp.Or(p.Class, "unreadable"))
			if p.IsWeak {
				where += ", by a weak reference"
			}
			t.Add(fmt.Sprintf("  %#x", uint64(p.OID)), where)
		}
		t.Flush()
	}
	if plain.Fprintf(t.W, "it is %s\n", o.Place); o.Way != nil {
		places("from the root", o.Way)
	}
	places(fault.Count(o.ReferrerCount, "referrer"), o.Referrers)
}
