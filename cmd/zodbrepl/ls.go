package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/lostwork"
	"zodbrepl/cmd/zodbrepl/internal/render"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/inventory"
	"zodbrepl/restore/browse/period"
)

func lsCommand() *app.Command {
	c := lookCommand(&app.Command{
		Name:  "ls",
		Usage: "list a folder as it is or was, or what was changed or deleted",
		Text: `Lists the items in a folder, with their type, their title, the size of their
files, and who changed them last. For the backups themselves, use list.
At a terminal, the content of a site comes before its tools.

--since lists the items that were created, changed, moved or deleted after a
moment and up to --at, with their users. PATH selects those that are or were
below it. Comments, portlets, catalogs and most settings do not count. For
the time before the last pack, it reads the earlier chains of all copies.
For Plone and without --at, the command that reverts the listed changes
follows; in a pipe, it goes to stderr. With --user, a deleted item counts
only for the account that deleted it.

--deleted lists what was removed anywhere below the folder, the last first.
Below the list are the commands that export an item and put it back into
Plone; in a pipe, the latter goes to stderr. It reads the earlier chains of
all copies for the time before the last pack; --since ends that search.

For a file that rejoin has saved, and without PATH, ls also lists the items
that the lost transactions changed, with the commands that get them out.`,
		Example: "zodbrepl ls /Plone/news --at 'last tuesday' -r /var/backups/zodb",
		Usual:   "repository data at deleted since",
		Options: func() app.Options { return &lsOptions{} },
		Run:     app.Each(runLs),
	})
	c.Unused = append(c.Unused, app.Unused{Options: "user", Why: "needs --since or --deleted",
		When: func(v *app.Values) bool { return v.Text("since") == "" && !v.IsOn("deleted") }})
	return c
}

type lsOptions struct {
	objectOptions
	deleted bool
	user    string
}

func (o *lsOptions) Flags() []cli.Flag {
	return o.objectFlags(app.BoolFlag(&o.deleted, "deleted", "list what was removed below the folder"),
		o.sinceFlag("list what was changed, or with --deleted what was removed,"),
		app.TextFlag(&o.user, "user", "", "with --since or --deleted, list only what the login or user id `NAME` did"))
}

// lsDocument is the result of each form of ls in JSON.
type lsDocument struct {
	browse.Listing
	Removed      []inventory.Removal `json:"removed_items,omitempty"`
	*period.Span                     // only for --since without --deleted
	// Since is the transaction before which removals or changes may be missing; 0: all that were asked for are known.
	Since filestorage.TID `json:"known_since_tid,omitzero"`
	Lost  *period.Work    `json:"lost_work,omitempty"`
	// RevertCommands undo the changes of --since in the running Plone, one for each site.
	RevertCommands []string `json:"revert_commands,omitempty"`
}

func runLs(ctx context.Context, o *lsOptions, out *ui.Console) error {
	if o.Given["user"] && strings.TrimSpace(o.user) == "" {
		return fault.New(fault.Usage, "ls: --user is empty").Remedy("give a login or a user id")
	}
	if o.deleted {
		return listDeleted(ctx, o, out)
	}
	if o.since != "" {
		return listChanges(ctx, o, out)
	}

	var l lsDocument
	progress := o.NewProgress(out)
	items := &itemPrinter{out: out, document: ui.ListDocument[browse.Item]{W: out.Stdout, Key: "items"}}
	err := o.look(ctx, progress, false, func(r browse.Request) (err error) {
		r.HasToolsLast = !out.JSON
		l.Listing, l.Lost, err = period.ListWithLost(ctx, r, func(a *browse.Answer, some []browse.Item) error {
			progress.End()
			return items.print(a, some)
		})
		return err
	})
	if err != nil {
		return err
	}

	lost := lostWork{Work: l.Lost, isOfLs: true}
	if l.Lost != nil {
		lost.source = o.fileOptions(l.Data)
		lostwork.AddCommands(l.Lost, lost.source)
	}
	return cmp.Or(items.end(l, lost), l.Err())
}

// itemPrinter prints a listing in parts: a BTree may have millions of items.
type itemPrinter struct {
	out      *ui.Console
	document ui.ListDocument[browse.Item]
	count    int
}

func (p *itemPrinter) print(a *browse.Answer, items []browse.Item) error {
	isFirst := p.count == 0
	if p.count += len(items); p.out.JSON {
		return p.document.Add(items)
	}
	t := p.out.NewTable()
	users := render.NewUsers(a.Logins)
	if t.IsRight = []int{2}; isFirst {
		render.PrintMoment(t.W, a, users)
		t.Add("NAME", "TYPE", "SIZE", "CHANGED", "BY", "TITLE")
	}
	for _, item := range items {
		name, changed, user := cmp.Or(graph.Typable(item.Name), fmt.Sprintf("(oid %#x)", uint64(item.OID))), "?", "?"
		if item.IsContainer {
			name += "/"
		}
		if c := item.LastChange; c != nil {
			changed, user = ui.LocalTime(c.Time), cmp.Or(users.Text(c.User), "-")
		}
		t.Add(name, cmp.Or(item.Type, "(unreadable)"), render.SizeText(item.Size), changed, user, item.Title)
	}
	return t.Flush()
}

func (p *itemPrinter) end(l lsDocument, lost lostWork) error {
	if p.out.JSON {
		return p.document.End(l)
	}
	return p.out.Report(l, func(w io.Writer) {
		fmt.Fprintln(w, fault.Count(p.count, "item"))
		if l.Lost != nil {
			fmt.Fprintln(w)
			lost.print(w, len(l.Lost.Items))
		}
		render.PrintCaveats(w, &l.Answer)
	})
}

func typeAndTitle(item browse.Item) string {
	if item.Title == "" {
		return cmp.Or(item.Type, "unreadable")
	}
	return fmt.Sprintf("%s %q", item.Type, item.Title)
}
