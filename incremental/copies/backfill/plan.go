package backfill

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/placement"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// chain is what the target and the donors have of one chain.
type chain struct {
	full        repository.Increment   // or the first increment that still has its entry
	first, last history.Name           // of its entries in the donors; zero: repozo has made it
	unlogged    []repository.Increment // only a .dat lists them
	parts       []placement.Chain      // that the copies have
	isNamed     bool
	hasOwnName  bool // a name was given in it, so every copy that has it keeps it
	isGivenUp   bool // in the target
	donors      []*donor
}

// chainSet has the chains of several copies.
type chainSet map[chainID]*chain

// chainID is the entry of a full backup, or its stamp if it has none.
type chainID struct {
	entry history.Name
	stamp repository.Stamp
}

func idOf(inc repository.Increment) chainID {
	if inc.Entry == nil {
		return chainID{stamp: inc.Stamp}
	}
	return chainID{entry: inc.Entry.Data.Chain}
}

// plan returns the chains that the target is to get, the oldest first. It sets Expired and GivenUp.
func (res *Result) plan(ctx context.Context, log *targetLog, donors []*donor, o Options) (chains []*chain, _ error) {
	res.Expired, res.GivenUp = nil, nil
	set := chainSet{}
	set.addStored(log.Catalog)
	for _, d := range donors {
		set.addDonor(d)
	}
	names, err := repository.ReadNames(ctx, log.place) // the shipment has copied them
	if err != nil && o.Retains != nil {
		return nil, err
	}
	for _, d := range donors {
		if err := set.markNamed(ctx, d.Catalog, names); err != nil {
			return nil, err
		}
	}

	target := log.stock
	target.Policy = o.Retains
	target.From = o.From
	target.GivenUp = repository.JoinRanges(target.GivenUp, o.Expired)
	verdicts := map[repository.Stamp]placement.Verdict{}
	for _, v := range placement.Decide(target, placement.Known{Chains: set.parts(), Names: names}) {
		verdicts[v.Stamp] = v
		if v.Retention == placement.Expired && v.Presence != placement.Whole {
			res.Expired = append(res.Expired, v)
		}
	}
	for _, c := range set.sorted() {
		v := verdicts[c.full.Stamp]
		c.isGivenUp = v.Presence == placement.GivenUp
		switch {
		case !log.takes(c, v, o.OnlyGaps):
		case log.mayHavePruned(c) && !c.hasOwnName && !o.GivenUpToo:
			res.GivenUp = append(res.GivenUp, c.full.Stamp)
		default:
			chains = append(chains, c)
		}
	}
	return chains, nil
}

// RetainsAll reports whether a policy retains a recovery point of each chain of a repository.
func RetainsAll(ctx context.Context, src backend.Source, retains placement.Policy) (bool, error) {
	if retains == nil {
		return true, nil
	}
	c, err := catalog.Open(ctx, src)
	if err != nil {
		return false, err
	}
	set := chainSet{}
	set.addStored(c)
	verdicts := placement.Decide(placement.Copy{Policy: retains}, placement.Known{Chains: set.parts()})
	return !slices.ContainsFunc(verdicts, func(v placement.Verdict) bool { return !v.IsOffered() }), nil
}

// parts returns the chains for package placement. A donor's entries count only as far as the target shares them.
func (s chainSet) parts() (all []placement.Chain) {
	for _, c := range s {
		for _, part := range c.parts {
			part.Stamp = c.full.Stamp
			part.Full = c.first
			part.Last = c.last
			part.IsNamed = c.isNamed
			all = append(all, part)
		}
	}
	return all
}

func (s chainSet) addStored(c *catalog.Catalog) {
	for _, stored := range c.Stored {
		s.add(c, stored.Increments)
	}
}

// add returns the chain of some increments, which may be abridged, and adds them to it.
func (s chainSet) add(in *catalog.Catalog, incs []repository.Increment) *chain {
	id := idOf(incs[0])
	if s[id] == nil {
		s[id] = &chain{full: incs[0], first: id.entry}
	}
	c := s[id]
	if incs[0].Kind == history.Full {
		c.full = incs[0]
	}

	c.parts = append(c.parts, placement.ChainOf(in.Repo, incs))
	return c
}

// addDonor adds the chains of a donor, also those with lost files: another donor may have these.
func (s chainSet) addDonor(d *donor) {
	for _, incs := range repository.ByChain(d.Past.Increments) {
		names := d.between(incs[0].Entry.Name, incs[len(incs)-1].Entry.Name)
		if len(names) == 0 || wasRemovedByRepozo(d.Repo, incs) {
			continue
		}
		c := s.add(d.Catalog, incs)
		c.donors = append(c.donors, d)
		if last := names[len(names)-1]; last.Compare(c.last) > 0 {
			c.last = last
		}
	}

	for _, stored := range d.Stored {
		if stored.Last().Entry != nil {
			continue
		}
		c := s[idOf(stored.Increments[0])]
		if stored.Increments[0].Entry == nil {
			c = s.add(d.Catalog, stored.Increments)
			c.donors = append(c.donors, d)
		}
		unlogged := slices.DeleteFunc(slices.Clone(stored.Increments), hasEntry)
		if c != nil && len(unlogged) > len(c.unlogged) {
			c.unlogged = unlogged
		}
	}
}

func hasEntry(inc repository.Increment) bool { return inc.Entry != nil }

// wasRemovedByRepozo reports whether only the entries of a chain are left, as after repozo -k.
func wasRemovedByRepozo(repo *repository.Repository, incs []repository.Increment) bool {
	hasFile := func(inc repository.Increment) bool { return repo.Has(inc.File) }
	return !slices.ContainsFunc(incs, hasFile) && !repo.Has(repository.DatName(incs[0].Stamp))
}

func (s chainSet) markNamed(ctx context.Context, in *catalog.Catalog, names []repository.NamedMoment) error {
	for _, name := range names {
		at, err := in.Repo.LocateName(ctx, in.Stored, name)
		if err != nil {
			return err
		}
		if at.Absence != "" {
			continue
		}
		if c := s[idOf(in.Stored[at.Chain].Increments[0])]; c != nil {
			c.isNamed = true
			c.hasOwnName = c.hasOwnName || name.Chain == c.full.Stamp
		}
	}
	return nil
}

func (s chainSet) sorted() []*chain {
	return slices.SortedFunc(maps.Values(s), func(a, b *chain) int {
		return cmp.Or(cmp.Compare(a.full.Stamp, b.full.Stamp), a.first.Compare(b.first))
	})
}

// inOrder returns sorted chains with the newest first. With patches, a base still precedes its patch.
func inOrder(chains []*chain, withPatches bool) (ordered []*chain) {
	end := len(chains)
	for i := end - 1; i >= 0; i-- {
		if !withPatches || i == 0 || baseOf(chains[i].full) != chains[i-1].full.Stamp {
			ordered = append(ordered, chains[i:end]...)
			end = i
		}
	}
	return ordered
}

// baseOf returns the chain on which the patch of a full backup rests, or "".
func baseOf(full repository.Increment) repository.Stamp {
	if full.Entry == nil || full.Entry.Data.Patch == nil {
		return ""
	}
	return repository.Stamp(full.Entry.Data.Patch.BaseChain)
}

// takes reports whether the target is to get a chain before its newest one. The deltas of repozo have no entries, so
// package placement does not know of them, and they leave no gap.
func (l *targetLog) takes(c *chain, v placement.Verdict, onlyGaps bool) bool {
	newest := l.Past.Increments[len(l.Past.Increments)-1]
	switch {
	case len(c.donors) == 0, v.Retention == placement.Expired:
		return false
	case c.full.Entry == nil:
		return !onlyGaps && c.full.Stamp < newest.Stamp && l.missesUnlogged(c)
	case c.first.Compare(newest.Entry.Data.Chain) >= 0:
		return false
	case onlyGaps:
		return v.IsMissed() || c.isGivenUp && c.hasOwnName
	}
	return v.IsOffered() || l.missesUnlogged(c)
}

// mayHavePruned reports whether a prune has given up a chain in the target. A chain of repozo leaves no mark, so one
// that is missing counts as given up if any other is.
func (l *targetLog) mayHavePruned(c *chain) bool {
	return c.isGivenUp || c.full.Entry == nil && len(l.stock.GivenUp) > 0 && l.usable[c.full.Stamp] == 0 && !c.isNamed
}

func (l *targetLog) missesUnlogged(c *chain) bool {
	return len(c.unlogged) > 0 && l.usable[c.full.Stamp] < c.unlogged[len(c.unlogged)-1].End
}

// refusal returns why a chain has no place in the target, or nil.
func (l *targetLog) refusal(c *chain) error {
	isOfFamily := func(inc repository.Increment) bool { return inc.Family() == c.full.Family() }
	isOlder := func(d *donor) bool { return d.Past.Increments[0].Stamp < c.full.Stamp }
	switch {
	case !slices.ContainsFunc(l.Past.Increments, isOfFamily):
		return unsuited(c, "one repository cannot hold both zstd and the codecs of repozo")
	case c.full.Entry != nil:
		return nil
	case l.Past.Increments[0].Stamp < c.full.Stamp || slices.ContainsFunc(c.donors, isOlder):
		return unsuited(c, "it has no log entries, and would look like a loss between the chains that have some")
	}
	return nil
}

func unsuited(c *chain, why string) *fault.Error {
	return fault.New(errors.Join(errUnsendable, errUnsuited), "%s", why).
		Remedy("keep %s as long as you need that chain", c.donors[0].place)
}
