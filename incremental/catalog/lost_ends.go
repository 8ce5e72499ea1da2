package catalog

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// LostEnds returns the missing entries that break no chain: the first one of an epoch, without which no standby or
// target can begin, and those between two chains whose files are there. A shipment that leaves entries out marks that,
// and so does a prune.
func (c *Catalog) LostEnds(ctx context.Context) (lost []repository.Problem) {
	incs, src := c.Past.Increments, c.Repo.Source()
	for i, inc := range incs {
		if zero := inc.Entry.Zero(); i == 0 || incs[i-1].Entry.Epoch != zero.Epoch {
			if _, err := c.Repo.Log().Read(ctx, zero); errors.Is(err, fs.ErrNotExist) {
				lost = append(lost, repository.Problem{File: zero.Path(),
					Err: fault.New(fault.Gap, "missing: no standby can begin to follow this log").
						Remedy("%s\notherwise back up into a new repository, with new targets",
							fault.FromCopy(src.String()))})
			}
		}
	}
	for _, problem := range Shortened(ctx, c.Repo, c.Past) {
		lost = append(lost, problem)
	}
	return lost
}

// Shortened yields the last increment before each entry that is lost between two chains, with that problem.
func Shortened(ctx context.Context, repo *repository.Repository,
	past *repository.Past) iter.Seq2[repository.Increment, repository.Problem] {
	return func(yield func(repository.Increment, repository.Problem) bool) {
		incs, src := past.Increments, repo.Source()
		for _, hole := range past.Listing.Holes() {
			before := history.Name{Epoch: hole.First.Epoch, Number: hole.First.Number - 1}
			i, _ := slices.BinarySearchFunc(incs, hole.First, func(inc repository.Increment, n history.Name) int {
				return inc.Entry.Compare(n)
			})
			if i == 0 || past.Listing.Removed(before) || !past.Timeline.Has(hole.First) ||
				i < len(incs) && incs[i].Entry.Data.Chain == incs[i-1].Entry.Data.Chain { // the chain reports that
				continue
			}
			orphan := slices.IndexFunc(repo.Names(), func(name string) bool {
				stamp := repository.StampOf(name)
				if stamp <= incs[i-1].Stamp || i < len(incs) && stamp >= incs[i].Stamp || past.Mentions(name) {
					return false
				}
				_, isData := repository.ParseFileName(name)
				return isData || name == string(stamp)+".blobs"
			})
			if orphan < 0 || IsArriving(ctx, src, past, repo.Names()[orphan]) {
				continue
			}
			isMeant, err := isMarkedFirst(ctx, src, before, hole.Last.Next())
			if err == nil && !isMeant {
				err = fault.New(fault.Gap, "missing, although %s is there", repo.Names()[orphan]).
					Remedy("%s\notherwise let its chain expire: %s; for that, add the --keep options of that copy\n"+
						"if a shipment of the older chains was interrupted, repeat that instead",
						fault.FromCopy(src.String()), fault.Run("prune", "-r", src, "--orphans"))
			}
			if err != nil && !yield(incs[i-1], repository.Problem{File: hole.First.Path(), Err: err}) {
				return
			}
		}
	}
}

// isMarkedFirst reports whether the gap between two entries was marked before the second was created. A new master
// also marks one that it finds.
func isMarkedFirst(ctx context.Context, src backend.Source, before, after history.Name) (bool, error) {
	entries, err := src.List(ctx, history.Dir)
	written := func(name string) (t time.Time) {
		if i := slices.IndexFunc(entries, func(e fs.DirEntry) bool { return e.Name() == name }); i >= 0 {
			if fi, err := entries[i].Info(); err == nil {
				return fi.ModTime()
			}
		}
		return t
	}
	mark, entry := written(before.String()+".hole"), written(after.String())
	const copying = 30 * time.Second // a copy of the directory has them in any order
	return !mark.IsZero() && (entry.IsZero() || mark.Sub(entry) < copying), err
}
