package main

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/lostwork"
	"zodbrepl/cmd/zodbrepl/internal/render"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/filestorage"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/itemhistory"
	"zodbrepl/restore/browse/statediff"
)

// showHistory is show --history. Without --diff, a script gets the result at the end: the last change in its head, and
// the widths of its columns, depend on all revisions.
func showHistory(ctx context.Context, o *showOptions, out *ui.Console) error {
	p := &historyPrinter{options: o, out: out, progress: o.NewProgress(out), advisor: o.Advisor(),
		table: out.NewTable(), document: ui.ListDocument[itemhistory.Revision]{W: out.Stdout, Key: "revisions"}}
	options := itemhistory.Options{WithDiff: o.diff}
	if o.diff || ui.IsTerminal(out.Stdout) && !out.JSON {
		options.Each = p.print
	}

	var res itemhistory.Result
	o.HasOneAttempt = true // it would go on past a damaged file
	err := o.look(ctx, p.progress, true, func(r browse.Request) (err error) {
		res, err = itemhistory.Read(ctx, r, options)
		return err
	})
	if err != nil {
		return err
	}

	if options.Each == nil {
		return reportObject(out, res, res.Object, func(t *ui.Table, o browse.Object) {
			addRevisionTitles(t)
			addRevisions(t, res.Revisions, render.NewUsers(o.Logins))
		})
	}
	return cmp.Or(p.end(res), res.Err())
}

func addRevisionTitles(t *ui.Table) { t.Add("TIME", "TRANSACTION", "BY", "CHANGED") }

func addRevisions(t *ui.Table, revisions []itemhistory.Revision, users render.Users) {
	for _, r := range revisions {
		changed := render.RevisionText(r)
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

// historyPrinter prints revisions as they are found.
type historyPrinter struct {
	options  *showOptions
	out      *ui.Console
	progress *ui.StepProgress
	advisor  app.Advisor
	table    *ui.Table
	document ui.ListDocument[itemhistory.Revision]

	hasHead, hasLastChange bool
	count                  int // of the printed revisions
}

func (p *historyPrinter) print(o *itemhistory.Result, revisions []itemhistory.Revision) error {
	if ui.IsTerminal(p.out.Stdout) {
		p.progress.End()
	}
	for _, r := range revisions {
		p.addCommands(o.OID, r.Diff)
	}
	defer func() { p.count += len(revisions) }()
	if p.out.JSON {
		return p.document.Add(revisions)
	}

	users := render.NewUsers(o.Logins)
	if !p.hasHead {
		p.printHead(p.table.W, o, users)
	}
	if p.options.diff {
		return render.PrintDiffs(p.out.Stdout, revisions, users)
	}

	p.table.KeepsLast = true
	if p.count == 0 && len(revisions) > 0 {
		addRevisionTitles(p.table)
	}
	addRevisions(p.table, revisions, users)
	return p.table.FlushPart()
}

// printHead leaves the last change to end if an earlier chain may correct it.
func (p *historyPrinter) printHead(w io.Writer, o *itemhistory.Result, users render.Users) {
	p.hasHead = true
	render.PrintMoment(w, &o.Answer, users)
	if o.Item.LastChange == nil {
		return
	}

	printItem(w, o.Item)
	p.hasLastChange = o.IsLastChangeFinal
	if p.hasLastChange && !p.options.diff {
		printLastChange(w, o.Item, users)
	}
	fmt.Fprintln(w)
}

// end prints what follows the revisions.
func (p *historyPrinter) end(o itemhistory.Result) error {
	if p.out.JSON {
		o.Revisions = nil // they were printed
		return p.document.End(o)
	}
	return p.out.Report(o, func(w io.Writer) {
		users := render.NewUsers(o.Logins)
		if p.count == 0 {
			fmt.Fprintln(w, "no revisions were found")
		}
		if !p.hasLastChange && !p.options.diff && o.Item.LastChange != nil {
			printLastChange(w, o.Item, users)
		}
		render.PrintCaveats(w, &o.Answer)
	})
}

// addCommands gives the differences that are not shown in full the commands that write both versions. d may be nil.
func (p *historyPrinter) addCommands(oid filestorage.OID, d *itemhistory.Diff) {
	if d == nil {
		return
	}
	for i := range d.Differences {
		difference := &d.Differences[i]
		add := func(f statediff.Field, v itemhistory.Version) {
			if f.Name != "" && plain.Line(f.Name) == f.Name { // else nobody could paste it
				command := p.options.suggest(p.advisor, lostwork.FieldCommand(oid, f, v), v.Origin)
				difference.Commands = append(difference.Commands, command)
			}
		}
		add(difference.OldField, d.Before)
		add(difference.NewField, d.After)
	}
}
