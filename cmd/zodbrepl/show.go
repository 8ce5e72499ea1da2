package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/look"
	"zodbrepl/internal/plain"
)

func showCommand() *command {
	return lookCommand(&command{
		name:  "show",
		usage: "show the attributes, history or referrers of an object",
		text: `Prints the attributes of an object. Long values are shortened; dump --field
writes a whole text.

--history lists its revisions, the last first, with the user and the changed
attributes. It reads the earlier chains for the time before the last pack;
--since ends that search.

--referrers lists the objects that refer to it, and its path from the root.
This reads every object of the database.`,
		example: "zodbrepl show /Plone/news/item --history -r /var/backups/zodb",
		usual:   "repository data at history referrers",
		unused: []unused{{"since", "requires --history", func(v *values) bool { return !v.isOn("history") }},
			{"referrers", "cannot be used with --history", func(v *values) bool { return v.isOn("history") }}},
		options: func() options { return &showOptions{} },
		run:     each(runShow),
	})
}

type showOptions struct {
	objectOptions
	history, referrers bool
}

func (o *showOptions) flags() []cli.Flag {
	return o.objectFlags(boolFlag(&o.history, "history", "list the revisions of the object"),
		o.sinceFlag("with --history, list only the revisions"),
		boolFlag(&o.referrers, "referrers", "list what refers to the object, and its path from the root"))
}

func runShow(ctx context.Context, o *showOptions, out *console) error {
	ask, details := look.Show, printAttributes
	if o.history {
		ask, details = look.History, printRevisions
	} else if o.referrers {
		ask, details = look.Referrers, printReferrers
	}
	var res look.Object
	err := o.look(ctx, o.newProgress(out), o.history, func(r look.Request) (err error) {
		res, err = ask(ctx, r)
		return err
	})
	if err != nil {
		return err
	}
	return out.answer(res, &res.Answer, func(w io.Writer, t *table) {
		if item := res.Item; item.LastChange != nil {
			plain.Fprintf(w, "%s (oid %#x, %s)\nlast changed at %s\n\n", typeAndTitle(item), uint64(item.OID),
				item.Class, changeText(*item.LastChange))
		}
		t.keepsLast = true
		details(t, res)
	})
}

func printAttributes(t *table, o look.Object) {
	for _, a := range o.Attributes {
		t.add(a.Name, a.Value)
	}
}

func printRevisions(t *table, o look.Object) {
	t.add("TIME", "TRANSACTION", "BY", "CHANGED")
	for _, r := range o.Revisions {
		changed := cmp.Or(strings.Join(r.Changed, ", "), "(nothing)")
		if r.Kind != look.Changed {
			changed = "(" + r.Kind + ")"
		} else if r.IsAfterGap {
			changed += " (perhaps in earlier revisions that no backup has)"
		}
		if r.At != r.TID {
			changed += "; to read it, give --at " + r.At.String()
		}
		t.add(localTime(r.Time), r.TID, cmp.Or(r.User, "-"), changed)
	}
}

func printReferrers(t *table, o look.Object) {
	places := func(title string, all []look.Place) {
		plain.Fprintf(t.w, "\n%s\n", title)
		for _, p := range all {
			where := fmt.Sprintf("%s (%s)", p, cmp.Or(p.Class, "unreadable"))
			if p.IsWeak {
				where += ", by a weak reference"
			}
			t.add(fmt.Sprintf("  %#x", uint64(p.OID)), where)
		}
		t.flush()
	}
	if plain.Fprintf(t.w, "it is %s\n", o.Place); o.Way != nil {
		places("from the root", o.Way)
	}
	places(fault.Count(o.ReferrerCount, "referrer"), o.Referrers)
}
