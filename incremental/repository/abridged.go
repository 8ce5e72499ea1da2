package repository

import (
	"cmp"
	"context"
	"io/fs"
	"iter"
	"slices"
	"sort"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/internal/fault"
)

// A year of backups has half a million entries, and most commands need one chain. An abridged chain is represented by
// its full backup and its last increment: the entries and files between them are left out of Past, Chains, Names and
// Files. Only a chain that names alone show to be regular is abridged; see abridgeable.

// ends are those of an abridged chain.
type ends struct {
	full, last history.Name
	from, to   Stamp
}

// OpenAbridged is Open, with the old chains abridged. The newest chain is never abridged, nor one that has any of the
// last recent entries. It also returns the errors of Past; r is nil only after one of Open.
func OpenAbridged(ctx context.Context, src backend.Source, recent int) (r *Repository, err error) {
	r = newRepository(src)
	listed := make(chan error)
	go func() {
		entries, err := refusingEncrypted{src}.List(ctx, "")
		r.storedFulls = fullsOf(entries)
		r.listing = packed(entries)
		listed <- err
	}()
	err = r.begin(ctx)
	if unlisted := <-listed; unlisted != nil {
		return nil, unlisted
	} else if err != nil {
		return r, err
	}
	for r = r.view(r.abridgeable(ctx, recent)); ; {
		past, err := r.Past(ctx)
		if err != nil {
			return r, err
		}
		var shared []Stamp // a stale master, or a wrong clock, has used the stamps of these chains
		for _, inc := range slices.Concat(past.Increments, past.Stale) {
			if e := r.endsAround(inc.Stamp); e != nil && inc.Entry.Name != e.full && inc.Entry.Name != e.last {
				shared = append(shared, e.from)
			}
		}
		if shared == nil {
			return r, nil
		}
		r = r.Unabridged(shared...)
	}
}

// abridgeable returns the old chains that lie within one epoch of the timeline, that have all their entries and the
// files of both ends, among whose stamps no other chain begins, and that repozo has not continued. It reads two
// entries of each.
func (r *Repository) abridgeable(ctx context.Context, recent int) (all []ends) {
	p, dats, newer, base := r.begun, []Stamp(nil), Stamp(""), Stamp("")
	entries := p.Listing.Entries
	if len(entries) <= recent {
		return nil
	}
	for _, name := range r.listing.WithSuffix(layout.DatExt) {
		if isDatName(name) {
			dats = append(dats, StampOf(name))
		}
	}
	read := func(name history.Name) (inc Increment, ok bool) {
		if !p.Timeline.Has(name) || p.Listing.Removed(name) {
			return inc, false
		}
		e, err := r.log.Read(ctx, name) // Past reports the error
		if err == nil {
			inc, err = IncrementOf(e)
		}
		return inc, err == nil
	}
	for i := len(entries) - 1; i > 0 && ctx.Err() == nil; i-- {
		last, ok := read(entries[i])
		if !ok {
			continue
		}
		e, at := ends{full: last.Entry.Data.Chain, last: entries[i], to: last.Stamp}, i
		i, _ = slices.BinarySearchFunc(entries[:at], e.full, history.Name.Compare)
		full, ok := read(e.full)
		if e.from = full.Stamp; !ok || full.Kind != history.Full {
			continue
		}
		dat, _ := slices.BinarySearch(dats, e.from+"\x00") // the first one after that of the chain
		switch {
		case at >= len(entries)-recent || at-i < 2 || e.from >= e.to || e.to >= newer:
		case e.full.Epoch != e.last.Epoch || e.last.Number-e.full.Number != int64(at-i):
		case slices.Contains(p.Timeline, last.Entry.Ref()) || full.Entry.IsMigrated() || full.Entry.Data.FirstTID == 0:
		case slices.ContainsFunc(p.Listing.Pruned, func(m history.Range) bool {
			return e.full.Compare(m.First) < 0 && m.First.Compare(e.last) < 0
		}):
		case dat < len(dats) && dats[dat] <= e.to || r.isBeforeDelta(e.to):
		case !r.listing.Has(full.File) || !last.Empty() && !r.listing.Has(last.File):
		case e.from == base && r.dataFiles(e) != at-i+1: // a gap here is one in the patch, too
		default:
			all = append(all, e)
		}
		base = r.withForm(full).Base()
		newer = min(cmp.Or(newer, e.from), e.from)
	}
	slices.Reverse(all)
	return all
}

// dataFiles counts those that the listing has from one end of a chain to the other.
func (r *Repository) dataFiles(e ends) (n int) {
	for name := range r.listing.Names(r.listing.Search(string(e.from)), r.after(e.to)) {
		if _, ok := ParseFileName(name); ok {
			n++
		}
	}
	return n
}

// isBeforeDelta reports whether the first stored increment after a stamp is a delta.
func (r *Repository) isBeforeDelta(s Stamp) bool {
	for name := range r.listing.Names(r.after(s), r.listing.Len()) {
		if inc, ok := ParseFileName(name); ok {
			return inc.Kind == history.Delta
		}
	}
	return false
}

// after returns the index of the first name in the listing after those with a stamp.
func (r *Repository) after(s Stamp) int { return r.listing.Search(string(s) + "/") } // it sorts after the dot

// view returns the repository of the same listings with these chains abridged.
func (r *Repository) view(abridged []ends) *Repository {
	v, entries := r.sibling(), r.begun.Listing.Entries
	var files []fs.DirEntry
	next := 0
	for _, e := range abridged {
		files, next = append(files, r.listing.Entries(next, r.after(e.from))...), r.listing.Search(string(e.to))
		full, _ := slices.BinarySearchFunc(entries, e.full, history.Name.Compare)
		v.entries, entries = append(v.entries, entries[:full+1]...), entries[full+int(e.last.Number-e.full.Number):]
	}
	v.abridged, v.entries = abridged, append(v.entries, entries...)
	if v.setListed(append(files, r.listing.Entries(next, r.listing.Len())...)); len(abridged) > 0 {
		v.listing = r.listing
	}
	return v
}

func (r *Repository) sibling() *Repository {
	v := newRepository(r.src)
	v.Jobs, v.log, v.begun, v.storedFulls = r.Jobs, r.log, r.begun, r.storedFulls
	return v
}

// endsAround returns the abridged chain whose stamps enclose one, or nil.
func (r *Repository) endsAround(s Stamp) *ends {
	i := sort.Search(len(r.abridged), func(i int) bool { return r.abridged[i].to >= s })
	if i == len(r.abridged) || s < r.abridged[i].from {
		return nil
	}
	return &r.abridged[i]
}

// IsAbridged reports whether the chain with that stamp is abridged.
func (r *Repository) IsAbridged(chain Stamp) bool {
	e := r.endsAround(chain)
	return e != nil && e.from == chain
}

// Unabridged returns the repository, as it was listed, with these chains whole too.
func (r *Repository) Unabridged(chains ...Stamp) *Repository {
	if !slices.ContainsFunc(chains, r.IsAbridged) {
		return r
	}
	return r.view(slices.DeleteFunc(slices.Clone(r.abridged), func(e ends) bool {
		return slices.Contains(chains, e.from)
	}))
}

// Alone returns the repository, as it was listed, with nothing but the whole of an abridged chain.
func (r *Repository) Alone(chain Stamp) *Repository {
	e, v, begun := r.endsAround(chain), r.sibling(), *r.begun
	full, _ := slices.BinarySearchFunc(begun.Listing.Entries, e.full, history.Name.Compare)
	v.entries = begun.Listing.Entries[full:][:1+e.last.Number-e.full.Number]
	begun.Listing.Entries, v.begun, v.isPart = v.entries, &begun, true
	v.setListed(r.listing.Entries(r.listing.Search(string(e.from)), r.after(e.to)))
	return v
}

// Whole returns one of the Chains with all its increments, and the faults of its entries. r keeps none of them.
func (r *Repository) Whole(ctx context.Context, c Chain) (Chain, []Problem, error) {
	if !r.IsAbridged(c.Stamp) {
		return c, nil, nil
	}
	chains, others, err := r.Alone(c.Stamp).Chains(ctx)
	if err == nil && (len(chains) == 0 || chains[0].Stamp != c.Stamp) {
		err = r.changed(c.Stamp)
	}
	if err != nil {
		return c, nil, err
	}
	return chains[0], others, nil
}

// Logged returns one of the chains of ByChain with all its entries, whether their files are there or not, and the
// faults of those that Past has not read.
func (r *Repository) Logged(ctx context.Context, chain []Increment) ([]Increment, []Problem, error) {
	if !r.IsAbridged(chain[0].Stamp) {
		return chain, nil, nil
	}
	past, err := r.Alone(chain[0].Stamp).Past(ctx)
	if err != nil {
		return nil, nil, err
	}
	if len(past.Increments) == 0 {
		return nil, nil, r.changed(chain[0].Stamp)
	}
	return past.Increments, past.Problems, nil
}

func (r *Repository) changed(chain Stamp) error {
	return fault.New(fault.Gap, "%s: the chain %s changed while it was read", r.src, chain).
		Remedy("run the command again")
}

// Abridged returns the chain with only its first and its last increment.
func (c Chain) Abridged() Chain {
	c.Increments = []Increment{c.Increments[0], c.Last()}[:min(2, len(c.Increments))]
	return c
}

// AllNames yields the sorted names of the listing, also those of abridged chains.
func (r *Repository) AllNames() iter.Seq[string] {
	if r.listing == nil {
		return slices.Values(r.names)
	}
	return r.listing.Names(0, r.listing.Len())
}

// ListFiles is Open for a caller that needs only AllNames.
func ListFiles(ctx context.Context, src backend.Source) (iter.Seq[string], error) {
	listing, err := listPacked(ctx, src)
	return listing.Names(0, listing.Len()), err
}

func listPacked(ctx context.Context, src backend.Source) (*dirlimit.Listing, error) {
	entries, err := refusingEncrypted{src}.List(ctx, "")
	return packed(entries), err
}

func packed(entries []fs.DirEntry) *dirlimit.Listing {
	var l dirlimit.Listing
	l.Add(entries)
	return l.Sort()
}
