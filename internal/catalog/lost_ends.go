package catalog

import (
	"context"
	"errors"
	"io/fs"
	"slices"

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
						Remedy("%s\notherwise back up into a new repository", fault.FromCopy(src.String()))})
			}
		}
	}
	for _, hole := range c.Past.Listing.Holes() {
		i, _ := slices.BinarySearchFunc(incs, hole.First, func(inc repository.Increment, n history.Name) int {
			return inc.Entry.Compare(n)
		})
		if i == 0 || incs[i-1].Entry.Next() != hole.First || !c.Past.Timeline.Has(hole.First) ||
			i < len(incs) && incs[i].Entry.Data.Chain == incs[i-1].Entry.Data.Chain { // the chain reports that
			continue
		}
		orphan := slices.IndexFunc(c.Repo.Files(), func(f repository.Increment) bool {
			return f.Stamp > incs[i-1].Stamp && (i == len(incs) || f.Stamp < incs[i].Stamp) && !c.Past.Mentions(f.File)
		})
		if orphan < 0 {
			continue
		}
		_, err := backend.ReadSmall(ctx, src, incs[i-1].Entry.Name.Path()+".hole", history.MaxEntry)
		if errors.Is(err, fs.ErrNotExist) {
			err = fault.New(fault.Gap, "missing, although %s is there", c.Repo.Files()[orphan].File).
				Remedy("%s", fault.FromCopy(src.String()))
		}
		if err != nil {
			lost = append(lost, repository.Problem{File: hole.First.Path(), Err: err})
		}
	}
	return lost
}
