package placement

import (
	"cmp"
	"context"
	"slices"
	"time"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// Policy reports for each of several recovery points, the newest first, whether it is retained. nil retains all.
type Policy func(points []time.Time) []bool

// Policies are the two retention policies of a copy. They differ for a target to which only the general settings give
// one, and that this host does not prune: it is sent every chain, but another host may prune it by those settings.
type Policies struct {
	OfPrune Policy // is what a prune would apply to it; nil: not known
	OfShip  Policy // selects the chains that it is sent
}

// Chain is a chain as far as a copy has it.
type Chain struct {
	Stamp repository.Stamp
	// Full and Last are the entries of its first and its last increment; zero: repozo has made it, or not known.
	Full, Last history.Name
	Deltas     []int64 // the Unix times of the deltas that were listed, the oldest first
	Unlisted   int64   // the number of further deltas, whose times are not known
	// Good is the oldest chain with the good records, if the full backup was made of a damaged Data.fs; else nil.
	Good *history.Name
	// IsNamed: it has a named recovery point, although that name records another chain or none.
	IsNamed bool
}

// Copy is a repository or a target.
type Copy struct {
	Chains []Chain
	Policy Policy
	// GivenUp are the entries that prunes have given up there, sorted. See repository.GivenUpRanges.
	GivenUp []history.Range
	// From is the entry from which the copy is owed chains, if neither Chains nor GivenUp reach that far back.
	From history.Name
}

// Beginning is the Copy.From of a copy that is owed the whole history.
var Beginning = history.Name{Epoch: 1}

// Known is what all copies know of a history.
type Known struct {
	Chains []Chain // in any order; each copy may add its part of a chain
	Names  []repository.NamedMoment
	// Now is the latest time of an unlisted delta of the newest chain; zero: they have followed its full backup at
	// once.
	Now time.Time
}

// Site gives a prune the facts that the pruned copy does not have.
type Site interface {
	// OwedFrom returns the Copy.From of the pruned copy.
	OwedFrom(ctx context.Context) history.Name
	// Expired returns entries that the pruned copy does not have, and that are known to have expired there.
	Expired(ctx context.Context) []history.Range
	// Known returns what the other copies know. It contacts none of them.
	Known(ctx context.Context) Known
}

// Of returns the logged chains of a copy, whether their files are there or not. All marks count as given up.
func Of(repo *repository.Repository, past *repository.Past, policy Policy) Copy {
	c := Copy{Policy: policy, GivenUp: past.Listing.Pruned}
	for _, incs := range repository.ByChain(past.Increments) {
		chain := ChainOf(repo, incs)
		i := slices.IndexFunc(past.Listing.Pruned, func(m history.Range) bool {
			return m.Last.Compare(chain.Full) >= 0 && m.First.Compare(chain.Last) <= 0
		})
		if i >= 0 { // the increments after a marked one cannot be recovered
			chain.Last = before(past.Listing.Pruned[i].First)
		}
		if chain.Last.Compare(chain.Full) >= 0 {
			c.Chains = append(c.Chains, chain)
		}
	}
	return c
}

// ChainOf returns the chain of some consecutive increments of a repository, which may be abridged.
func ChainOf(repo *repository.Repository, incs []repository.Increment) Chain {
	c := Chain{Stamp: incs[0].Stamp}
	for _, inc := range incs {
		if inc.Entry != nil {
			c.Full = inc.Entry.Data.Chain
			c.Last = inc.Entry.Name
		}
	}
	if good, isDamaged := incs[0].GoodChain(); isDamaged {
		c.Good = &good
	}

	if repo.IsAbridged(c.Stamp) {
		incs = repo.Alone(c.Stamp).Files()
	}
	for _, inc := range incs {
		if inc.Stamp != c.Stamp {
			c.Deltas = append(c.Deltas, inc.Stamp.Time().Unix())
		}
	}
	return c
}

// Spanning returns a chain of which only the ends are known. It counts the deltas of the last epoch alone.
func Spanning(stamp repository.Stamp, full, last history.Name) Chain {
	c := Chain{Stamp: stamp, Full: full, Last: last, Unlisted: last.Number}
	if last.Epoch == full.Epoch {
		c.Unlisted -= full.Number
	}
	return c
}

func before(n history.Name) history.Name { return history.Name{Epoch: n.Epoch, Number: n.Number - 1} }

func isLogged(c Chain) bool { return c.Full != history.Name{} }

// merged returns each chain once, the oldest first, with all that its parts show.
func merged(parts []Chain) (all []Chain) {
	stamps := map[history.Name]repository.Stamp{} // a part that has lost its first entries has a later stamp
	for _, p := range parts {
		stamps[p.Full] = min(cmp.Or(stamps[p.Full], p.Stamp), p.Stamp)
	}
	parts = slices.Clone(parts)
	for i, p := range parts {
		if isLogged(p) {
			parts[i].Stamp = stamps[p.Full]
		}
	}
	slices.SortStableFunc(parts, func(a, b Chain) int { return cmp.Compare(a.Stamp, b.Stamp) })

	for _, p := range parts {
		if n := len(all) - 1; n >= 0 && all[n].Stamp == p.Stamp {
			all[n] = all[n].with(p)
		} else {
			all = append(all, p)
		}
	}
	return all
}

// with adds another part of the same chain.
func (c Chain) with(other Chain) Chain {
	if c.isLessListed(other) {
		c, other = other, c
	}
	switch {
	case other.Last.Compare(c.Last) <= 0:
	case c.Last != history.Name{}:
		c.Unlisted += Spanning(c.Stamp, c.Last, other.Last).Unlisted
		c.Last = other.Last
	default: // only its files were listed
		c.Unlisted = max(c.Unlisted, int64(len(other.Deltas)-len(c.Deltas))+other.Unlisted)
		c.Last = other.Last
	}
	c.Full = cmp.Or(c.Full, other.Full)
	c.Good = cmp.Or(c.Good, other.Good)
	c.IsNamed = c.IsNamed || other.IsNamed
	return c
}

func (c Chain) isLessListed(other Chain) bool {
	return cmp.Or(cmp.Compare(len(c.Deltas), len(other.Deltas)), cmp.Compare(other.Unlisted, c.Unlisted)) < 0
}
