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
	"zodbrepl/internal/browse"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
)

func showCommand() *app.Command {
	return lookCommand(&app.Command{
		Name:  "show",
		Usage: "show the attributes, history or referrers of an object",
		Text: `Prints the attributes of an object. Long values are shortened; dump --field
writes a whole text. For a page of Volto, it also prints the text.

--history lists its revisions, the last first, with the user and the changed
attributes. It reads the earlier chains of all copies for the time before
the last pack; --since ends that search.

--referrers lists the objects that refer to it, and its path from the root.
This reads every object of the database. It also works for the oid of an
object that is missing, as in a POSKeyError.`,
		Example: "zodbrepl show /Plone/news/item --history -r /var/backups/zodb",
		Usual:   "repository data at history referrers",
		Unused: []app.Unused{
			{Options: "since", Why: "requires --history",
				When: func(v *app.Values) bool { return !v.IsOn("history") }},
			{Options: "referrers", Why: "cannot be used with --history",
				When: func(v *app.Values) bool { return v.IsOn("history") }},
		},
		Options: func() app.Options { return &showOptions{} },
		Run:     app.Each(runShow),
	})
}

type showOptions struct {
	objectOptions
	history, referrers bool
}

func (o *showOptions) Flags() []cli.Flag {
	return o.objectFlags(app.BoolFlag(&o.history, "history", "list the revisions of the object"),
		o.sinceFlag("with --history, list only the revisions"),
		app.BoolFlag(&o.referrers, "referrers", "list what refers to the object, and its path from the root"))
}

func runShow(ctx context.Context, o *showOptions, out *ui.Console) error {
	ask, details := browse.Show, printAttributes
	if o.history {
		ask, details = browse.History, printRevisions
	} else if o.referrers {
		ask, details = browse.Referrers, printReferrers
	}
	var res browse.Object
	o.HasOneAttempt = o.history // it would go on past a damaged file
	err := o.look(ctx, o.NewProgress(out), !o.referrers, func(r browse.Request) (err error) {
		res, err = ask(ctx, r)
		return err
	})
	if err != nil {
		return err
	}
	return render.ReportAnswer(out, res, &res.Answer, func(w io.Writer, t *ui.Table) {
		if item := res.Item; item.LastChange != nil {
			plain.Fprintf(w, "%s (oid %#x, %s)\nlast changed at %s\n\n", typeAndTitle(item), uint64(item.OID),
				item.Class, render.NewUsers(res.Logins, t.IsTerminal).Change(*item.LastChange))
		}
		t.KeepsLast = true
		details(t, res)
	})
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

func printRevisions(t *ui.Table, o browse.Object) {
	users := render.NewUsers(o.Logins, t.IsTerminal)
	t.Add("TIME", "TRANSACTION", "BY", "CHANGED")
	for _, r := range o.Revisions {
		changed := cmp.Or(strings.Join(r.Changed, ", "), "(nothing)")
		if r.Kind != browse.Changed {
			changed = "(" + r.Kind + ")"
		} else if r.IsAfterGap {
			changed += " (perhaps in earlier revisions that no backup has)"
		}
		if r.At != r.TID {
			changed += "; to read it, give --at " + r.At.String()
		}
		t.Add(ui.LocalTime(r.Time), r.TID, cmp.Or(users.Text(r.User), "-"), changed)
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
