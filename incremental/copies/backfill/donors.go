package backfill

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"sync/atomic"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/placement"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// donor is a copy that may have chains for the target.
type donor struct {
	*catalog.Catalog
	place backend.Place
	names []history.Name // its entries on the timeline of the target, sorted
	blobs *blobIndex
	down  atomic.Pointer[error] // it is not asked again, so an outage costs one timeout
}

// openDonors reads the catalogs of the copies that have a backup.
func openDonors(ctx context.Context, places []backend.Place) (donors []*donor, unread []Unread) {
	for _, place := range places {
		c, err := catalog.Open(ctx, place)
		if err != nil {
			unread = append(unread, unreadable(place, err))
		} else if len(c.Past.Increments) > 0 {
			donors = append(donors, &donor{Catalog: c, place: place, blobs: newBlobIndex(place)})
		}
	}
	return donors, unread
}

func unreadable(place backend.Place, err error) Unread {
	return Unread{place.String(), fault.New(nil, "cannot determine which older chains %s has", place).Because(err)}
}

// hasAllEnds reports whether the target has the last entry of each chain that it is offered. That is the usual answer
// for a job that always asks for all chains, and it needs no listing of a whole bucket.
func hasAllEnds(ctx context.Context, o Options, donors []*donor) bool {
	if len(donors) == 0 {
		return true
	}
	log := repository.ReadLog(catalog.ShortLog(o.Target, []history.Name{donors[0].Past.Head.Name}))
	listing, err := log.Listing(ctx)
	if err != nil {
		return false
	}
	isOffered, err := offeredAgain(ctx, o, donors, listing)
	if err != nil {
		return false
	}

	asked := map[history.Ref]bool{}
	for _, d := range donors {
		if slices.ContainsFunc(d.Stored, func(c repository.Chain) bool { return c.Last().Entry == nil }) {
			return false
		}
		for _, incs := range repository.ByChain(d.Past.Increments) {
			last := incs[len(incs)-1].Entry
			if isOffered[last.Data.Chain] {
				return false
			}
			if asked[last.Ref()] || listing.Removed(last.Name) {
				continue
			}
			if there, err := log.Read(ctx, last.Name); err != nil || there.Ref() != last.Ref() {
				return false
			}
			asked[last.Ref()] = true
		}
	}
	return true
}

// offeredAgain returns the chains of the donors that have a mark in the target, and that it may get all the same.
func offeredAgain(ctx context.Context, o Options, donors []*donor,
	listing history.Listing) (map[history.Name]bool, error) {
	givenUp, err := repository.GivenUpRanges(ctx, o.Target, listing)
	if err != nil || len(listing.Pruned) == 0 {
		return nil, err
	}
	var known placement.Known
	for _, d := range donors {
		known.Chains = append(known.Chains, placement.Of(d.Repo, d.Past, nil).Chains...)
	}
	if known.Names, err = repository.ReadNames(ctx, o.Repository); err != nil {
		return nil, err
	}

	isOffered := map[history.Name]bool{}
	for _, v := range placement.Decide(placement.Copy{Policy: o.Retains, GivenUp: givenUp}, known) {
		isSkipped := listing.Removed(v.Last) && !history.Listing{Pruned: givenUp}.Removed(v.Last)
		isOffered[v.Full] = v.IsOffered() && (listing.Removed(v.Full) || isSkipped)
	}
	return isOffered, nil
}

// between returns the names of the donor from one to another, both included.
func (d *donor) between(first, last history.Name) []history.Name {
	from, _ := slices.BinarySearchFunc(d.names, first, history.Name.Compare)
	to, _ := slices.BinarySearchFunc(d.names, last.Next(), history.Name.Compare)
	return d.names[from:max(from, to)]
}

// firstOf calls try with one donor after the other, until it succeeds. Of the errors it returns one that may have a
// remedy, such as a missing key, rather than one about a lost file.
func firstOf(ctx context.Context, donors []*donor, try func(*donor) error) error {
	var lost, obstacle error
	for _, d := range donors {
		if down := d.down.Load(); down != nil {
			obstacle = cmp.Or(obstacle, *down)
			continue
		}
		err := try(d)
		if errors.Is(err, fault.Unreachable) {
			d.down.Store(&err)
		}
		switch {
		case err == nil || ctx.Err() != nil:
			return err
		case fault.IsDamage(err) || errors.Is(err, fs.ErrNotExist):
			lost = cmp.Or(lost, err)
		default:
			obstacle = cmp.Or(obstacle, err)
		}
	}
	return unsendable(cmp.Or(obstacle, lost))
}

// readEntries returns the entries of a chain, the oldest first. It reads them from the newest, so that each one
// verifies the one before it. If no donor has one intact, it returns those before that one, and the error.
func readEntries(ctx context.Context, c *chain, log *targetLog) (entries []history.Record, gap error) {
	last := c.last
	if end := log.endAt(last.Next()); end != (history.Ref{}) { // it may be the offer of a handover
		last = end.Name
	}
	var names []history.Name
	for _, d := range c.donors {
		names = append(names, d.between(c.first, last)...)
	}
	slices.SortFunc(names, func(a, b history.Name) int { return b.Compare(a) })

	var want history.Ref // by the entry after it
	for read := range repository.ReadLog(c.donors[0].place).Entries(ctx, slices.Compact(names)) {
		if want != (history.Ref{}) && want.Name != read.Name {
			entries = nil
			gap = lostEntry(want.Name)
			want = history.Ref{}
		}
		e, err := intactEntry(ctx, c.donors, read, cmp.Or(want, log.endAt(read.Name)))
		want = history.Ref{}
		if err == nil && e.Name != c.first {
			want, err = c.donors[0].Repo.Log().Before(ctx, e.Entry)
		}
		switch {
		case err != nil:
			entries = nil
			gap = unsendable(err)
		case e.Data == nil || e.Data.Chain == c.first:
			entries = append(entries, e)
		}
	}

	slices.Reverse(entries)
	if len(entries) == 0 || entries[0].Name != c.first {
		return nil, cmp.Or(ctx.Err(), gap, lostEntry(c.first))
	}
	return entries, gap
}

func lostEntry(name history.Name) error {
	return unsendable(fault.New(fault.Gap, "no copy has %s", name.Path()))
}

// intactEntry returns an entry that was read, or else that of another donor. want is zero if its hash is not known.
func intactEntry(ctx context.Context, donors []*donor, read history.Reading,
	want history.Ref) (history.Record, error) {
	e, err := read.Record, read.Err
	failure := firstOf(ctx, donors, func(d *donor) error {
		if d != donors[0] {
			e, err = d.Repo.Log().Read(ctx, read.Name)
		}
		if err == nil && (e.Kind.Closes() || e.Ref() != cmp.Or(want, e.Ref())) {
			return fault.New(fault.Corrupt, "%s does not have the hash that the next entry records",
				fault.Path(d.place, read.Name.Path()))
		}
		return err
	})
	return e, failure
}
