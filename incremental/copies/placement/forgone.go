package placement

import (
	"slices"
	"time"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// Forgone returns those parts of the holes in a copy's log whose recovery points its policy lets expire. A prune gives
// them up, also if no readable copy has them: a disk that is away may. stays has the chains that the prune leaves in
// the copy. The entries that follow one of those may be its lost end, and are not given up.
func Forgone(c Copy, known Known, holes []history.Range, stays map[repository.Stamp]bool) (forgone []history.Range) {
	verdicts := slices.DeleteFunc(Decide(c, known), func(v Verdict) bool { return !isLogged(v.Chain) })
	var expired []history.Range
	for _, v := range verdicts {
		if v.Retention == Expired && v.Presence != Whole && !stays[v.Stamp] {
			expired = append(expired, history.Range{First: v.Full, Last: v.Last})
		}
	}

	// The unknown chains are judged apart, since they must not use up what the policy keeps of the known ones.
	unknown := unknownChains(c, verdicts, stays)
	known.Chains = slices.Concat(known.Chains, unknown)
	for _, v := range Decide(c, known) {
		isUnknown := slices.ContainsFunc(unknown, func(u Chain) bool { return u.Stamp == v.Stamp && u.Full == v.Full })
		if isUnknown && v.Retention == Expired && !hasNameIn(known, v.Stamp, nextStamp(verdicts, v.Stamp)) {
			expired = append(expired, history.Range{First: v.Full, Last: v.Last})
		}
	}
	return intersection(holes, expired)
}

// unknownChains returns one chain for all entries before the first known chain, and for those between any two.
func unknownChains(c Copy, verdicts []Verdict, stays map[repository.Stamp]bool) (unknown []Chain) {
	first, began := c.First(), time.Unix(0, 0)
	for _, v := range verdicts {
		stamp := repository.StampAt(began.Add(time.Second))
		if first != (history.Name{}) && first.Compare(v.Full) < 0 && stamp < v.Stamp {
			unknown = append(unknown, Chain{Stamp: stamp, Full: first, Last: before(v.Full), Unlisted: maxSpread})
		}

		first, began = v.Last.Next(), v.Stamp.Time()
		if n := len(v.Deltas); n > 0 {
			began = time.Unix(v.Deltas[n-1], 0)
		}
		if v.Retention != Expired || stays[v.Stamp] {
			first = c.nextMark(v.Last)
		}
	}
	return unknown
}

// nextMark returns the first entry after another that is given up, or zero.
func (c Copy) nextMark(after history.Name) history.Name {
	for _, m := range c.GivenUp {
		if m.First.Compare(after) > 0 {
			return m.First
		}
	}
	return history.Name{}
}

func nextStamp(verdicts []Verdict, after repository.Stamp) repository.Stamp {
	return verdicts[slices.IndexFunc(verdicts, func(v Verdict) bool { return v.Stamp > after })].Stamp
}

// hasNameIn reports whether a chain with a name begins at one stamp or later, and before another.
func hasNameIn(known Known, from, to repository.Stamp) bool {
	return slices.ContainsFunc(known.Names, func(n repository.NamedMoment) bool {
		return from <= n.Chain && n.Chain < to
	})
}

// intersection returns the entries of sorted holes that one of the spans has, in as few ranges as possible.
func intersection(holes, spans []history.Range) (common []history.Range) {
	slices.SortFunc(spans, func(a, b history.Range) int { return a.First.Compare(b.First) })
	for _, hole := range holes {
		for _, span := range spans {
			r := history.Range{
				First: slices.MaxFunc([]history.Name{hole.First, span.First}, history.Name.Compare),
				Last:  slices.MinFunc([]history.Name{hole.Last, span.Last}, history.Name.Compare),
			}
			switch n := len(common) - 1; {
			case r.First.Compare(r.Last) > 0:
			case n >= 0 && common[n].Last.Next() == r.First:
				common[n].Last = r.Last
			default:
				common = append(common, r)
			}
		}
	}
	return common
}
