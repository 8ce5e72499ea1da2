package main

import (
	"context"
	"io"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/lostwork"
	"zodbrepl/cmd/zodbrepl/internal/render"
	"zodbrepl/cmd/zodbrepl/internal/sitescript"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/filestorage/moment"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/period"
	"zodbrepl/restore/browse/timeline"
)

// listChanges is ls --since without --deleted.
func listChanges(ctx context.Context, o *lsOptions, out *ui.Console) error {
	p := newRowPrinter(&o.objectOptions, out)
	defer p.printCommands()
	printRows := func(l *period.Listing, rows []period.ChangedItem) error {
		isFirst := !p.hasBegun
		return p.print(&l.Answer, func(w io.Writer, users render.Users) {
			if isFirst {
				printPeriod(w, l)
			}
			o.addChangeCommands(l, rows)
			for _, it := range rows {
				printChangedItem(w, it, users)
				p.addCommands(w, lostwork.ChangeCommand(l, it, o.at != ""), it.Commands[0], it.RestoreCommand)
			}
		})
	}

	var l period.Listing
	o.HasOneAttempt = true // rows may have been printed
	err := o.look(ctx, p.progress, true, func(r browse.Request) error {
		r.User = o.user
		err := o.refuseFuture(ctx, r)
		if err == nil {
			l, err = period.List(ctx, r, printRows)
		}
		return err
	})
	if err != nil {
		return err
	}

	if out.JSON {
		o.addChangeCommands(&l, l.Changed)
	}
	p.scripts.reverts = o.revertCommands(&l)
	count := fault.Count(len(l.Changed), "item")
	document := lsDocument{Listing: browse.Listing{Answer: l.Answer}, Span: l.Span, Since: l.Since,
		RevertCommands: p.scripts.reverts}
	return p.end(document, &l.Answer, count+" changed (not counting comments, portlets, catalogs and most settings)")
}

// revertCommands returns the commands that undo the changes of a listing. The script reverts all changes up to now, so
// there is none for a period that --at ends, or for a saved file, whose changes the site does not have.
func (o *lsOptions) revertCommands(l *period.Listing) (commands []string) {
	if o.at != "" || timeline.SavedAt(o.Data) != nil {
		return nil
	}

	for _, path := range l.Reversal.Paths {
		args := []any{path, "--revert", "--at", "before:" + l.Reversal.FirstTID.String()}
		if o.user != "" {
			args = append(args, "--user", o.user)
		}
		commands = append(commands, o.suggestScript(o.Advisor(), sitescript.RestoreItem(args...), l.Origin))
	}
	return commands
}

// refuseFuture returns an error if --since is a time that has not come yet. A tid may be from a clock that is ahead.
func (o *objectOptions) refuseFuture(ctx context.Context, r browse.Request) error {
	now := app.HostNow(ctx)
	v, _ := moment.Parse(o.since, now) // the request has been made of it
	if v.TID != 0 || v.Name != "" || !r.Since.Time().After(now) {
		return nil
	}
	return fault.New(fault.Usage, "%s: --since %q is in the future: it is now %s", o.Command, o.since,
		ui.LocalTime(now)).Remedy("give an earlier time; check its date and its time zone")
}

func printPeriod(w io.Writer, l *period.Listing) {
	begin := ui.LocalTIDTime(l.After + 1) // for a time, After is the last tid before it
	if l.LastTID <= l.After {
		plain.Fprintf(w, "that state has no transaction after %s\n", begin)
		return
	}
	plain.Fprintf(w, "changes from %s up to that state:\n", begin)
}

// addChangeCommands gives each row one command: it gets a deleted item back, or shows an item or its changes.
func (o *objectOptions) addChangeCommands(l *period.Listing, rows []period.ChangedItem) {
	advisor := o.Advisor()
	for i, it := range rows {
		c := lostwork.ChangeCommand(l, it, o.at != "")
		if !it.IsGone() {
			rows[i].Commands = []string{o.suggestWithChains(advisor, c, l.Origin)}
			continue
		}

		at := lostwork.LastMoment(it.LastChange, it.LastTID)
		rows[i].Commands = []string{o.suggest(advisor, c, it.From)}
		rows[i].RestoreCommand = o.restoreCommand(advisor, it.ScriptName, at, it.From)
	}
}

// suggestWithChains is suggest for a command that may need the backups of the live Data.fs too.
func (o *objectOptions) suggestWithChains(a app.Advisor, c fault.Command, from browse.Origin) string {
	if from.Data != "" && o.Data == "" {
		return a.Complete(c).String()
	}
	return o.suggest(a, c, from)
}
