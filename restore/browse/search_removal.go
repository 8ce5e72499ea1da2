package browse

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/timeline"
)

// errNoTransaction is matched by the error about a file that does not have the state before a transaction.
var errNoTransaction = errors.Join(fault.Gap, timeline.ErrNotFound)

// removedByLast returns the only object within the name that the last transaction of a file has removed, as it was
// just before. It returns nil if the name meant nothing then.
func (s *Search) removedByLast(ctx context.Context, f *timeline.File) (*graph.Found, error) {
	t, _, err := f.Last()
	if err != nil {
		return nil, err
	}
	origin := s.OriginOf(f)
	where := origin.Repository + origin.Data
	if t.TID != s.removedIn {
		return nil, fault.New(errNoTransaction, "%s has no transaction %s", where, s.removedIn).
			Remedy("check the tid; ls --deleted lists the removals, each with its command")
	}
	before, ok := f.Before(t)
	if !ok {
		return nil, fault.New(errNoTransaction, "a pack has removed the state before the transaction %s from %s",
			t.TID, where).Remedy("give the object with --path instead of --removed-in")
	}

	if _, err := s.Name.Newest(ctx, before); err != nil { // this settles the reading of the name
		return nil, err
	}
	within, err := before.Locate(ctx, s.Name.Target())
	if within == nil || err != nil {
		return nil, err
	}
	within.Removal = &t
	after, err := f.Locate(ctx, graph.QuietPath(graph.Typable(within.Path)))
	if after == nil || err != nil {
		return within, err
	}

	removed, err := f.Removed(ctx, within)
	if err != nil {
		return nil, err
	}
	if len(removed) == 0 {
		return nil, noRemoval(t.TID, within.Path, before.UnlistedBelow(ctx, within.Location))
	}
	if len(removed) > 1 {
		return nil, severalRemovals(t.TID, removed)
	}
	within.Location = removed[0]
	return within, nil
}

// noRemoval returns the error about a transaction that has removed nothing, unless from the containers of some notes.
func noRemoval(tid filestorage.TID, container string, unlisted []string) error {
	doubt := ""
	if unlisted != nil {
		doubt = "; but " + strings.Join(unlisted, "; ")
	}
	return fault.New(nil, "the transaction %s removed no object from %s; moved objects do not count%s", tid, container,
		doubt).Remedy("to export an object as it was before, give its path with --path, and --at before:%s", tid)
}

// listedRemovals is how many removed objects an error names.
const listedRemovals = 20

func severalRemovals(tid filestorage.TID, removed []graph.Location) error {
	next := fault.Text("export them one by one, each to a file of its own; add to the command:")
	for _, r := range removed[:min(len(removed), listedRemovals)] {
		output := SafeFileName(fmt.Sprintf("%.40s", path.Base(r.Path)), fmt.Sprintf("-%x.zexp", uint64(r.OID)))
		next = fault.Stepf("%s\n--path %s -o %s", next, fault.Text(fault.Quote(graph.Typable(r.Path))),
			fault.Text(fault.Quote(output)))
	}
	if len(removed) > listedRemovals {
		next = fault.Stepf("%s\nfor all, export their container with --path and --at before:%s", next, tid)
	}
	return fault.New(nil, "the transaction %s removed %d objects", tid, len(removed)).Remedy("%s", next)
}
