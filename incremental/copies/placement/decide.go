package placement

import (
	"slices"
	"time"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// Presence is how much of a chain a copy has.
type Presence int

// The presences.
const (
	Whole   Presence = iota // it has all that is known, or a prune has cut off the rest
	Part                    // it has the beginning
	Absent                  // it has none of it
	GivenUp                 // a prune has removed it there, or has let it expire before it arrived
	Earlier                 // the chain precedes the first one of the copy
)

// Retention is what the policy of a copy says of a chain.
type Retention int

// The retentions.
const (
	Retained Retention = iota
	Unsure             // it depends on the times of unlisted deltas
	Expired            // the copy may remove it
)

// Verdict is the decision about one chain in one copy.
type Verdict struct {
	Chain     // as all copies know it
	Presence  Presence
	Retention Retention
	// Has is the last entry that the copy has of the chain; zero: none, or not known.
	Has history.Name
}

// IsMissed reports whether the copy is owed a chain, or the rest of one.
func (v Verdict) IsMissed() bool {
	return (v.Presence == Part || v.Presence == Absent) && v.Retention != Expired
}

// IsOffered reports whether the copy gets a chain if a person asks for all that it retains, even what was given up.
func (v Verdict) IsOffered() bool { return v.Presence != Whole && v.Retention != Expired }

// Lacking returns the entries of the chain that the copy does not have.
func (v Verdict) Lacking() history.Range {
	if v.Presence == Part {
		return history.Range{First: v.Has.Next(), Last: v.Last}
	}
	return history.Range{First: v.Full, Last: v.Last}
}

// Decide returns a verdict for each chain that a copy has or that is known, the oldest first.
func Decide(c Copy, known Known) []Verdict {
	chains := merged(slices.Concat(c.Chains, known.Chains))
	for i, chain := range chains {
		isOfChain := func(n repository.NamedMoment) bool { return n.Chain == chain.Stamp }
		chains[i].IsNamed = chain.IsNamed || slices.ContainsFunc(known.Names, isOfChain)
	}
	retentions := retentionsOf(chains, c.Policy, known.Now)

	own := merged(c.Chains)
	verdicts := make([]Verdict, len(chains))
	for i, chain := range chains {
		v := Verdict{Chain: chain, Retention: retentions[i]}
		v.Presence, v.Has = c.presenceOf(chain, own)
		if v.Presence == GivenUp && c.Policy == nil && !chain.IsNamed { // by a policy that is not known here
			v.Retention = Expired
		}
		verdicts[i] = v
	}
	return verdicts
}

// presenceOf compares a chain with own, the merged chains of the copy.
func (c Copy) presenceOf(chain Chain, own []Chain) (_ Presence, has history.Name) {
	i := slices.IndexFunc(own, func(o Chain) bool {
		return o.Stamp == chain.Stamp || isLogged(o) && o.Full == chain.Full
	})
	switch {
	case i >= 0 && isLogged(own[i]) && own[i].Last.Compare(chain.Last) < 0 && !c.isCut(own[i].Last, chain.Last):
		return Part, own[i].Last
	case i >= 0:
		return Whole, own[i].Last
	case isLogged(chain) && history.Listing{Pruned: c.GivenUp}.Removed(chain.Full):
		return GivenUp, has
	case len(own) > 0 && chain.Stamp < own[0].Stamp && !c.isOwed(chain):
		return Earlier, has
	}
	return Absent, has
}

// isCut reports whether a prune has given up the increments after end, in a chain that goes on to last.
func (c Copy) isCut(end, last history.Name) bool {
	return slices.ContainsFunc(c.GivenUp, func(m history.Range) bool {
		beginsLaterEpoch := m.First.Number == 1 && m.First.Epoch > end.Epoch && m.First.Compare(last) <= 0
		return m.Has(end.Next()) || beginsLaterEpoch
	})
}

// isOwed reports whether the copy has begun before a chain, although it has only later ones now.
func (c Copy) isOwed(chain Chain) bool {
	first := c.First()
	return isLogged(chain) && first != history.Name{} && first.Compare(chain.Full) <= 0
}

// First returns the entry from which a copy is owed chains, or zero if it has no logged one. The marks count only with
// a policy: another one that removes the oldest chains of the copy has no use for still older ones.
func (c Copy) First() history.Name {
	candidates := []history.Name{c.From}
	if len(c.GivenUp) > 0 && c.Policy != nil {
		candidates = append(candidates, c.GivenUp[0].First)
	}
	for _, chain := range c.Chains {
		candidates = append(candidates, chain.Full)
	}
	candidates = slices.DeleteFunc(candidates, func(n history.Name) bool { return n == history.Name{} })
	if len(candidates) == 0 {
		return history.Name{}
	}
	return slices.MinFunc(candidates, history.Name.Compare)
}

// MayHaveGap reports whether any entry from the first one of a copy to its newest chain is neither there nor given up.
// If not, it misses none of the older chains, whatever other copies have.
func (c Copy) MayHaveGap() bool {
	spans := slices.Clone(c.GivenUp)
	for _, chain := range c.Chains {
		spans = append(spans, history.Range{First: chain.Full, Last: chain.Last})
	}
	slices.SortFunc(spans, func(a, b history.Range) int { return a.First.Compare(b.First) })

	next := c.First()
	for _, span := range spans {
		if next.Compare(span.First) < 0 {
			return true
		}
		next = slices.MaxFunc([]history.Name{next, span.Last.Next()}, history.Name.Compare)
	}
	return false
}

// retentionsOf applies a policy to sorted chains. Unlisted deltas may have followed the listed ones at once, or have
// lasted until the next chain. Only what both extremes agree on is sure.
func retentionsOf(chains []Chain, policy Policy, now time.Time) []Retention {
	all := make([]Retention, len(chains))
	if policy == nil || len(chains) == 0 {
		return all
	}
	ifShort := kept(chains, policy, now, false)
	ifLong := ifShort
	if slices.ContainsFunc(chains, func(c Chain) bool { return c.Unlisted > 0 }) {
		ifLong = kept(chains, policy, now, true)
	}

	for i := range chains {
		switch {
		case ifShort[i] != ifLong[i]:
			all[i] = Unsure
		case !ifShort[i]:
			all[i] = Expired
		}
	}
	return all
}

// kept reports for each chain whether a prune keeps it: as the newest, by the policy, for a name, or because it has
// the good records of a damaged chain.
func kept(chains []Chain, policy Policy, now time.Time, areLong bool) []bool {
	var points []time.Time
	ends := make([]int, len(chains)+1) // the points of chain i are those from ends[i+1] to ends[i]
	next := now
	for i, c := range slices.Backward(chains) {
		if !areLong {
			next = time.Time{}
		}
		points = c.appendPoints(points, next)
		ends[i] = len(points)
		next = c.Stamp.Time()
	}
	isSelected := policy(points)

	result := make([]bool, len(chains))
	var good []history.Name
	for i, c := range slices.Backward(chains) {
		hasGood := slices.ContainsFunc(good, func(n history.Name) bool { return c.Full.Compare(n) >= 0 })
		isNewest := i == len(chains)-1
		result[i] = isNewest || c.IsNamed || hasGood || slices.Contains(isSelected[ends[i+1]:ends[i]], true)
		if result[i] && c.Good != nil {
			good = append(good, *c.Good)
		}
	}
	return result
}

// maxSpread bounds the recovery points that stand for the unlisted deltas of a chain.
const maxSpread = 100

// appendPoints adds the recovery points of a chain, the newest first. The unlisted ones are spread evenly over the
// time before until.
func (c Chain) appendPoints(points []time.Time, until time.Time) []time.Time {
	listed := c.Stamp.Time()
	if n := len(c.Deltas); n > 0 {
		listed = time.Unix(c.Deltas[n-1], 0)
	}
	count := time.Duration(min(c.Unlisted, maxSpread))
	span := time.Duration(0)
	if until.After(listed) {
		span = until.Sub(listed) - time.Second
	}
	for n := count; n > 0; n-- {
		points = append(points, listed.Add(span-span/count*(count-n)))
	}

	for _, at := range slices.Backward(c.Deltas) {
		points = append(points, time.Unix(at, 0))
	}
	return append(points, c.Stamp.Time())
}
