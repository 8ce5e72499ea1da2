package export

import (
	"context"
	"errors"
	"fmt"
	"path"

	"zodbrepl/internal/browse/graph"
	"zodbrepl/internal/browse/timeline"
	"zodbrepl/internal/fault"
)

// ErrNotFound is matched by the error about an object that no moment of the search has.
var ErrNotFound = timeline.ErrNotFound

// listed is how many removed objects an error names.
const listed = 20

// subject returns the object as it was asked for.
func (e *exporter) subject() string {
	if e.OID != nil {
		return "an object with oid " + e.OID.String()
	}
	return e.name.String()
}

// find returns the object, nil if the history does not have it.
func (e *exporter) find(ctx context.Context, v graph.View) (*graph.Found, error) {
	if e.RemovedIn != 0 {
		return e.findRemoved(ctx, v)
	}
	found, err := e.newest(ctx, v)
	if e.At != nil && found != nil && found.Removal != nil {
		e.missed = found
		return nil, nil
	}
	return found, err
}

// newest searches for the name, and tells how it was read.
func (e *exporter) newest(ctx context.Context, v graph.View) (*graph.Found, error) {
	found, err := e.name.Newest(ctx, v)
	if found != nil && e.name.Note != "" {
		e.Tell("note: " + e.name.Note)
	}
	return found, err
}

// findRemoved returns the only object that the last transaction of a view has removed.
func (e *exporter) findRemoved(ctx context.Context, v graph.View) (*graph.Found, error) {
	t, _, err := v.Last()
	if err != nil {
		return nil, err
	}
	where := e.res.Repository + e.Data
	if t.TID != e.RemovedIn {
		return nil, fault.New(errors.Join(fault.Gap, ErrNotFound), "%s has no transaction %s", where, e.RemovedIn).
			Remedy("check the tid; if the transaction is recent, make a backup first")
	}
	before, ok := v.Before(t)
	if !ok {
		return nil, fault.New(errors.Join(fault.Gap, ErrNotFound), "a pack has removed the state before the "+
			"transaction %s from %s", t.TID, where).Remedy("give the object with --path instead of --removed-in")
	}
	within, err := before.Locate(ctx, e.name.Target())
	if within == nil && err == nil { // another reading of the name may be there
		if _, err = e.newest(ctx, before); err == nil {
			within, err = before.Locate(ctx, e.name.Target())
		}
	}
	if within == nil || err != nil {
		return nil, err
	}
	within.Removal = &t
	if after, err := v.Locate(ctx, graph.QuietPath(graph.Typable(within.Path))); after == nil || err != nil {
		return within, err
	}
	removed, err := v.Removed(ctx, within)
	switch {
	case err != nil:
		return nil, err
	case len(removed) == 0:
		return nil, fault.New(nil, "the transaction %s removed no object from %s; moved objects do not count", t.TID,
			within.Path).Remedy("to export an object as it was before, give its path with --path, and --at before:%s",
			t.TID)
	case len(removed) > 1:
		next := fault.Text("export them one by one, each to a file of its own; add to the command:")
		for _, r := range removed[:min(len(removed), listed)] {
			next = fault.Stepf("%s\n--path %s -o %s", next, fault.Text(fault.Quote(r.Path)),
				fault.Text(fault.Quote(fmt.Sprintf("%.40s-%x.zexp", path.Base(r.Path), uint64(r.OID)))))
		}
		if len(removed) > listed {
			next = fault.Stepf("%s\nfor all, export their container with --path and --at before:%s", next, t.TID)
		}
		return nil, fault.New(nil, "the transaction %s removed %d objects", t.TID, len(removed)).Remedy("%s", next)
	}
	within.Location = removed[0]
	return within, nil
}

// announce tells of a chain before it is read. After a mistyped name each one is read in vain, so it also tells what
// the search has found so far.
func (e *exporter) announce(line string) {
	if e.searched > e.told {
		e.told = e.searched
		e.Tell(fmt.Sprintf("the chain %s does not have %s%s", e.res.Chain, e.subject(), e.name.Path.Hint()))
	}
	e.Tell(line)
}

func (e *exporter) notFound(where string) error {
	const check = "check the path: its spelling, and that it begins with the site, as in /Plone/news"
	next := fault.Text(check)
	if e.name.Path == nil {
		next = fault.Text("check the oid: it is hexadecimal")
	}
	switch {
	case e.missed != nil:
		tid := e.missed.Removal.TID
		return fault.New(ErrNotFound, "%s does not have %s at that recovery point: transaction %s (%s) had removed it",
			where, e.subject(), tid, fault.Time(tid.Time())).Remedy("give --at before:%s", tid)
	case e.name.Path != nil && e.name.Path.Holder != "":
		return fault.New(ErrNotFound, "%s is not a persistent object: it is stored in the record of %s", e.name,
			e.name.Path.Holder).Remedy("export that object: --path %s", fault.Text(fault.Quote(e.name.Path.Holder)))
	case e.RemovedIn != 0:
		return fault.New(ErrNotFound, "%s did not have %s before the transaction %s%s", where, e.subject(),
			e.RemovedIn, e.name.Path.Hint()).Remedy("%s", next)
	case e.At != nil:
		return fault.New(ErrNotFound, "%s does not have %s at that recovery point%s", where, e.subject(),
			e.name.Path.Hint()).Remedy("to use the newest recovery point that has it, omit --at\notherwise %s", next)
	case e.Source == nil:
		return fault.New(ErrNotFound, "%s has not had %s since its last pack%s", where, e.subject(),
			e.name.Path.Hint()).Remedy("%s\nif it was removed earlier, export from a repository with -r", next)
	}
	return fault.New(ErrNotFound, "no recovery point in %s has %s%s", where, e.subject(), e.name.Path.Hint()).
		Remedy("%s\nif it was created after the last backup, make a backup first", next)
}
