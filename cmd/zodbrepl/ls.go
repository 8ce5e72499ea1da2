package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/graph"
	"zodbrepl/internal/look"
	"zodbrepl/internal/newfiles"
	"zodbrepl/internal/plain"
)

func lsCommand() *command {
	return lookCommand(&command{
		name:  "ls",
		usage: "list a folder of the site as it is or was, or what was deleted",
		text: `Lists the items in a folder, with their type, their title, the size of their
files, and who changed them last. For the backups themselves, use list.

--deleted lists what was removed anywhere below the folder, the last first,
each with the command that exports it. It reads the earlier chains for the
time before the last pack; --since ends that search.`,
		example: "zodbrepl ls /Plone/news --at 'last tuesday' -r /var/backups/zodb",
		usual:   "repository data at deleted since",
		unused:  []unused{{"since", "requires --deleted", func(v *values) bool { return !v.isOn("deleted") }}},
		options: func() options { return &lsOptions{} },
		run:     each(runLs),
	})
}

type lsOptions struct {
	objectOptions
	deleted bool
}

func (o *lsOptions) flags() []cli.Flag {
	return o.objectFlags(boolFlag(&o.deleted, "deleted", "list what was removed below the folder"),
		o.sinceFlag("with --deleted, list only what was removed"))
}

func runLs(ctx context.Context, o *lsOptions, out *console) error {
	var l look.Listing
	progress, items := o.newProgress(out), &itemPrinter{out: out}
	err := o.look(ctx, progress, o.deleted, func(r look.Request) (err error) {
		if o.deleted {
			l, err = look.Removed(ctx, r)
			return err
		}
		l, err = look.List(ctx, r, func(a *look.Answer, some []look.Item) error {
			progress.end()
			return items.print(a, some)
		})
		return err
	})
	switch {
	case err != nil:
		return err
	case !o.deleted:
		return cmp.Or(items.end(l), l.Err())
	}
	advisor := o.advisor()
	for i, r := range l.Removed {
		l.Removed[i].Command = o.suggest(advisor, restoring(r), r.Origin)
	}
	return out.answer(l, &l.Answer, func(w io.Writer, _ *table) { printRemovals(w, l.Removed) })
}

// itemPrinter prints a listing in parts: a BTree may have millions of items.
type itemPrinter struct {
	out   *console
	count int
}

// itemsBegin is the beginning of a look.Listing in JSON.
const itemsBegin = "{\n  \"items\": ["

func (p *itemPrinter) print(a *look.Answer, items []look.Item) error {
	isFirst := p.count == 0
	if p.count += len(items); p.out.json {
		var text bytes.Buffer
		if err := printDocument(&text, look.Listing{Items: items}); err != nil || items == nil {
			return err
		}
		list, _, _ := strings.Cut(text.String(), "\n  ]") // no string of JSON has a newline
		if !isFirst {
			list = "," + strings.TrimPrefix(list, itemsBegin)
		}
		_, err := io.WriteString(p.out.stdout, list)
		return err
	}
	t := p.out.newTable()
	if t.isRight = []int{2}; isFirst {
		printMoment(t.w, a)
		t.add("NAME", "TYPE", "SIZE", "CHANGED", "BY", "TITLE")
	}
	for _, item := range items {
		name, changed, user := cmp.Or(graph.Typable(item.Name), fmt.Sprintf("(oid %#x)", uint64(item.OID))), "?", "?"
		if item.IsContainer {
			name += "/"
		}
		if c := item.LastChange; c != nil {
			changed, user = localTime(c.Time), cmp.Or(c.User, "-")
		}
		t.add(name, cmp.Or(item.Type, "(unreadable)"), sizeText(item.Size), changed, user, item.Title)
	}
	return t.flush()
}

func (p *itemPrinter) end(l look.Listing) error {
	if !p.out.json || p.count == 0 {
		return p.out.report(l, func(w io.Writer) {
			fmt.Fprintln(w, fault.Count(p.count, "item"))
			printCaveats(w, &l.Answer)
		})
	}
	var text bytes.Buffer
	if err := printDocument(&text, l); err != nil {
		return err
	}
	_, err := io.WriteString(p.out.stdout, "\n  "+strings.TrimPrefix(text.String(), itemsBegin))
	return err
}

// restoring returns the command that exports a removed item, or finds one that has moved.
func restoring(r look.Removal) fault.Command {
	oid := fmt.Sprintf("%#x", uint64(r.OID))
	if r.IsMoved {
		return fault.Run("show", "--oid", oid, "--referrers")
	}
	c, at := fault.Run("export", "--oid", oid), r.LastTID.String()
	if r.HadPath {
		c = fault.Run("export", "--path", graph.Typable(r.Path))
	}
	if r.By.TID != 0 {
		at = "before:" + r.By.TID.String()
	}
	if r.HasParent {
		c = c.With("--cut-parents")
	}
	return c.With("--at", at, "-o", newfiles.Name(r.Name, "-"+oid[2:]+".zexp"))
}

func printRemovals(w io.Writer, all []look.Removal) {
	for _, r := range all {
		plain.Fprintf(w, "%s (%s)\n", graph.Typable(cmp.Or(r.Path, r.Name)), typeAndTitle(r.Item))
		switch {
		case r.IsMoved:
			plain.Fprintf(w, "  left this folder at %s, and still exists; to find it:\n", changeText(r.By))
		case r.By.TID == 0:
			plain.Fprintf(w, "  removed after %s; it is not known when or by whom\n", tidClock(r.LastTID))
		default:
			plain.Fprintf(w, "  removed at %s\n", changeText(r.By))
		}
		plain.Fprintf(w, "  %s\n", r.Command)
	}
	plain.Fprintf(w, "%s found\n", fault.Count(len(all), "removal"))
}

func typeAndTitle(item look.Item) string {
	if item.Title == "" {
		return cmp.Or(item.Type, "unreadable")
	}
	return fmt.Sprintf("%s %q", item.Type, item.Title)
}
