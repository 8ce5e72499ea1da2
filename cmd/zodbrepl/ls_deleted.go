package main

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"zodbrepl/cmd/zodbrepl/internal/render"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/browse"
	"zodbrepl/internal/browse/graph"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
)

// listDeleted is ls --deleted.
func listDeleted(ctx context.Context, o *objectOptions, out *ui.Console) error {
	var l browse.Listing
	o.HasOneAttempt = true // it would go on past a damaged file
	err := o.look(ctx, o.NewProgress(out), true, func(r browse.Request) (err error) {
		l, err = browse.Removed(ctx, r)
		return err
	})
	if err != nil {
		return err
	}

	advisor := o.Advisor()
	for i, r := range l.Removed {
		l.Removed[i].Command = o.suggest(advisor, restoring(r), r.Origin)
	}
	return render.ReportAnswer(out, l, &l.Answer, func(w io.Writer, t *ui.Table) {
		printRemovals(w, l.Removed, render.NewUsers(l.Logins, t.IsTerminal))
	})
}

// restoring returns the command that exports a removed item, or finds one that has moved.
func restoring(r browse.Removal) fault.Command {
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
	return c.With("--at", at, "-o", browse.SafeFileName(r.Name, "-"+oid[2:]+".zexp"))
}

func printRemovals(w io.Writer, all []browse.Removal, users render.Users) {
	for _, r := range all {
		plain.Fprintf(w, "%s (%s)\n", graph.Typable(cmp.Or(r.Path, r.Name)), typeAndTitle(r.Item))
		switch {
		case r.IsMoved:
			plain.Fprintf(w, "  left this folder at %s, and still exists; to find it:\n", users.Change(r.By))
		case r.By.TID == 0:
			plain.Fprintf(w, "  removed after %s; it is not known when or by whom\n", ui.LocalTIDTime(r.LastTID))
		default:
			plain.Fprintf(w, "  removed at %s\n", users.Change(r.By))
		}
		plain.Fprintf(w, "  %s\n", r.Command)
	}
	plain.Fprintf(w, "%s found\n", fault.Count(len(all), "removal"))
}
