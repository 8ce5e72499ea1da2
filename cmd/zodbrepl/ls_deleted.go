package main

import (
	"cmp"
	"context"
	"io"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/lostwork"
	"zodbrepl/cmd/zodbrepl/internal/render"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/inventory"
)

// listDeleted is ls --deleted.
func listDeleted(ctx context.Context, o *lsOptions, out *ui.Console) error {
	addCommands := func(all []inventory.Removal) {
		advisor := o.Advisor()
		for i, r := range all {
			all[i].Command = o.suggest(advisor, lostwork.RemovalCommand(r), r.Origin)
			at := lostwork.LastMoment(&r.By, r.LastTID)
			all[i].RestoreCommand = o.restoreCommand(advisor, r.ScriptName, at, r.Origin)
		}
	}

	var l inventory.Removals
	printed := 0
	filter := browse.UserFilter{Name: o.user}
	ofUser := func(a *browse.Answer, all []inventory.Removal) []inventory.Removal {
		isOfOther := func(r inventory.Removal) bool { return !filter.Selects(r.By, a.Logins) }
		return slices.DeleteFunc(all, isOfOther)
	}

	p := newRowPrinter(&o.objectOptions, out)
	defer p.printCommands()
	o.HasOneAttempt = true // it would go on past a damaged file
	err := o.look(ctx, p.progress, true, func(r browse.Request) (err error) {
		r.User = o.user
		l, err = inventory.Removed(ctx, r, func(a *browse.Answer, some []inventory.Removal) error {
			return p.print(a, func(w io.Writer, users render.Users) {
				some = ofUser(a, some)
				addCommands(some)
				printRemovals(w, some, users, p)
				printed += len(some)
			})
		})
		return err
	})
	if err != nil {
		return err
	}

	l.Removed = ofUser(&l.Answer, l.Removed)
	filter.Explain(&l.Answer)
	if out.JSON {
		addCommands(l.Removed)
	}
	document := lsDocument{Listing: browse.Listing{Answer: l.Answer}, Removed: l.Removed, Since: l.Since}
	return p.end(document, &l.Answer, fault.Count(printed, "removal")+" found")
}

func printRemovals(w io.Writer, all []inventory.Removal, users render.Users, p *rowPrinter) {
	for _, r := range all {
		plain.Fprintf(w, "%s (%s)\n", graph.Typable(cmp.Or(r.Path, r.Name)), typeAndTitle(r.Item))
		switch {
		case r.IsMoved && r.PresentOID != r.OID && r.By.TID != 0:
			plain.Fprintf(w, "  removed at %s, and restored since\n", users.Change(r.By))
		case r.IsMoved && r.PresentOID != r.OID:
			plain.Fprintf(w, "  removed after %s, and restored since\n", ui.LocalTIDTime(r.LastTID))
		case r.IsMoved:
			plain.Fprintf(w, "  left this folder at %s, and still exists\n", users.Change(r.By))
		case r.By.TID == 0:
			plain.Fprintf(w, "  removed after %s; it is not known when or by whom\n", ui.LocalTIDTime(r.LastTID))
		default:
			plain.Fprintf(w, "  removed at %s\n", users.Change(r.By))
		}
		p.addCommands(w, lostwork.RemovalCommand(r), r.Command, r.RestoreCommand)
	}
}
