package coverage

import (
	"cmp"
	"slices"
	"time"

	"zodbrepl/incremental/repository"
)

// Retains reports for each of several recovery points, the newest first, whether a retention policy selects it.
type Retains func(points []time.Time) []bool

// Policies are the retention policies that prune and ship --all would apply to a copy; nil: none. They differ for a
// target to which only the general settings give one, and that this host does not prune.
type Policies struct{ OfPrune, OfShip Retains }

// maxSpread bounds the recovery points that stand for the deltas of a chain that was not listed.
const maxSpread = 100

// verdicts returns the chains that a policy surely retains, and those that have surely expired, judging by the
// recovery points up to a time. Deltas that were not listed may have followed their full backup at once, or have
// lasted until the next chain, and both extremes must agree.
func verdicts(chains []chain, policy Retains, upTo time.Time) (retained, expired []repository.Stamp) {
	chains = slices.DeleteFunc(slices.Clone(chains), func(c chain) bool { return c.stamp.Time().After(upTo) })
	ifShort := selected(chains, policy, upTo, false)
	ifLong := ifShort
	if slices.ContainsFunc(chains, func(c chain) bool { return c.unlisted > 0 }) {
		ifLong = selected(chains, policy, upTo, true)
	}
	for i, c := range chains {
		switch {
		case ifShort[i] && ifLong[i]:
			retained = append(retained, c.stamp)
		case !ifShort[i] && !ifLong[i]:
			expired = append(expired, c.stamp)
		}
	}
	return retained, expired
}

// selected reports for each chain whether a policy selects one of its recovery points.
func selected(chains []chain, policy Retains, upTo time.Time, areLong bool) []bool {
	var points []time.Time
	ends := make([]int, len(chains)+1) // the points of chain i are those from ends[i+1] to ends[i]
	next := upTo
	for i, c := range slices.Backward(chains) {
		for _, at := range slices.Backward(c.deltas) {
			if at <= upTo.Unix() {
				points = append(points, time.Unix(at, 0).UTC())
			}
		}
		began, count := c.stamp.Time(), time.Duration(min(c.unlisted, maxSpread))
		step := time.Duration(0)
		if areLong && count > 0 {
			step = max(next.Sub(began)-time.Second, 0) / count
		}
		for n := count; n >= 0; n-- {
			points = append(points, began.Add(n*step))
		}
		ends[i] = len(points)
		next = began
	}

	isRetained := policy(points)
	result := make([]bool, len(chains))
	for i := range chains {
		result[i] = slices.Contains(isRetained[ends[i+1]:ends[i]], true)
	}
	return result
}

// union returns each chain of some copies once, the oldest first, from the copy that has listed most of its deltas.
func union(copies []Copy) (all []chain) {
	for _, c := range copies {
		all = append(all, c.chains...)
	}
	slices.SortStableFunc(all, func(a, b chain) int {
		return cmp.Or(cmp.Compare(a.stamp, b.stamp), cmp.Compare(len(b.deltas), len(a.deltas)))
	})
	return slices.CompactFunc(all, func(a, b chain) bool { return a.stamp == b.stamp })
}
