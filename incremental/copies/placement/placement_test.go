package placement_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"zodbrepl/incremental/copies/placement"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/testing/testkit"
)

// The histories of these tests begin a chain each day. Chain n has the entries 10n+1 to 10n+10, an hour apart.

var start = time.Date(2024, 1, 26, 12, 0, 0, 0, time.Local)

func entry(n int) history.Name { return history.Name{Epoch: 1, Number: int64(n)} }

func entries(first, last int) history.Range {
	return history.Range{First: entry(first), Last: entry(last)}
}

func chain(n, deltas int) placement.Chain {
	began := start.AddDate(0, 0, n)
	c := placement.Chain{Stamp: repository.StampAt(began), Full: entry(10*n + 1), Last: entry(10*n + 1 + deltas)}
	for i := range deltas {
		c.Deltas = append(c.Deltas, began.Add(time.Duration(i+1)*time.Hour).Unix())
	}
	return c
}

// copyOf takes a letter for each chain: W is whole, p is only the full backup, c is that with the rest cut off, x is
// given up, and . is absent.
func copyOf(letters string, keep retention.Keep) (c placement.Copy) {
	if keep != (retention.Keep{}) {
		c.Policy = keep.Retains
	}
	for n, letter := range letters {
		switch letter {
		case 'W':
			c.Chains = append(c.Chains, chain(n, 9))
		case 'p':
			c.Chains = append(c.Chains, chain(n, 0))
		case 'c':
			c.Chains = append(c.Chains, chain(n, 0))
			c.GivenUp = append(c.GivenUp, entries(10*n+2, 10*n+10))
		case 'x':
			c.GivenUp = append(c.GivenUp, entries(10*n+1, 10*n+10))
		}
	}
	return c
}

func knownOf(letters string, named ...int) placement.Known {
	known := placement.Known{Chains: copyOf(letters, retention.Keep{}).Chains}
	for _, n := range named {
		known.Names = append(known.Names, repository.NamedMoment{Chain: chain(n, 0).Stamp})
	}
	return known
}

func days(n int) retention.Keep { return retention.Keep{Within: retention.Age{Days: n, Hours: 1}} }

// outcome has a letter for each verdict: M is missed, o is only offered, - has expired, and k is kept.
func outcome(verdicts []placement.Verdict) (letters string) {
	for _, v := range verdicts {
		switch {
		case v.IsMissed():
			letters += "M"
		case v.IsOffered():
			letters += "o"
		case v.Retention == placement.Expired:
			letters += "-"
		default:
			letters += "k"
		}
	}
	return letters
}

func TestACopyMissesWhatItsPolicyRetainsFromItsFirstChainOn(t *testing.T) {
	const all = "WWWWWWWW"
	twoMonths := retention.Keep{Monthly: 2}
	for name, c := range map[string]struct {
		has, want string
		keep      retention.Keep
		from      history.Name
		named     []int
	}{
		"without a policy, every chain":          {has: "WW....WW", want: "kkMMMMkk"},
		"not what has expired":                   {has: "WW....WW", want: "----MMkk", keep: days(3)},
		"a named chain":                          {has: "WW....WW", want: "--M-MMkk", keep: days(3), named: []int{2}},
		"the end of a month":                     {has: "W......W", want: "-----M-k", keep: twoMonths},
		"not the history before its first chain": {has: "...W..WW", want: "oookMMkk"},
		"that history if it has lost it":         {has: "......WW", want: "MMMMMMkk", from: placement.Beginning},
		"the rest of a chain":                    {has: "WWWWWpWW", want: "----kMkk", keep: days(3)},
		"not a rest that a prune has cut off":    {has: "WWWWWcWW", want: "----kkkk", keep: days(3)},
		"not what a prune has given up":          {has: "xxxxxxWW", want: "----ookk", keep: days(3)},
		"a gap after its pruned first chain":     {has: "x......W", want: "----MMMk", keep: days(3)},
		"none before the oldest if it is pruned": {has: "x....W.W", want: "-ooookMk"},
		"a pruned name is offered to any copy":   {has: "xx...WWW", want: "-ooookkk", named: []int{1}},
		"the chains after its newest":            {has: "WWWWW...", want: "----kMMM", keep: days(3)},
		"all if nothing is known of it":          {has: "........", want: "----MMMM", keep: days(3)},
	} {
		t.Run(name, func(t *testing.T) {
			own := copyOf(c.has, c.keep)
			own.From = c.from
			require.Equal(t, c.want, outcome(placement.Decide(own, knownOf(all, c.named...))))
		})
	}
}

func TestAChainIsJudgedByWhatAnyCopyKnowsOfIt(t *testing.T) {
	keep := retention.Keep{Within: retention.Age{Days: 1, Hours: 4}} // only the last deltas of the first chain
	require.Equal(t, "-k", outcome(placement.Decide(copyOf("pW", keep), knownOf(""))))
	require.Equal(t, "Mk", outcome(placement.Decide(copyOf("pW", keep), knownOf("W"))))

	recorded := placement.Known{Chains: []placement.Chain{placement.Spanning(chain(0, 0).Stamp, entry(1), entry(10))}}
	require.Equal(t, placement.Unsure, placement.Decide(copyOf("pW", keep), recorded)[0].Retention)
	require.Equal(t, "-k", outcome(placement.Decide(copyOf("pW", retention.Keep{Last: 1}), recorded)))
}

func TestAChainMayHaveGoneOnForLongInALaterEpoch(t *testing.T) {
	own := placement.Copy{Chains: []placement.Chain{chain(0, 9), chain(30, 9)}, Policy: days(3).Retains}
	own.Chains = slices.Insert(own.Chains, 0, chain(-30, 9)) // so that neither pause is skipped
	later := placement.Spanning(chain(0, 0).Stamp, entry(1), history.Name{Epoch: 2, Number: 1})
	require.Equal(t, "--k", outcome(placement.Decide(own, placement.Known{})))
	require.Equal(t, "-Mk", outcome(placement.Decide(own, placement.Known{Chains: []placement.Chain{later}})))
}

func TestTheGoodChainsOfADamagedOneAreRetainedWithIt(t *testing.T) {
	known := knownOf("WWWW")
	known.Chains[3].Good = new(entry(11))
	require.Equal(t, "-MMk", outcome(placement.Decide(copyOf("W..W", retention.Keep{Last: 1}), known)))
}

func TestAPruneGivesUpTheExpiredChainsThatTheCopyHasNeverHad(t *testing.T) {
	newest := retention.Keep{Last: 1}
	for name, c := range map[string]struct {
		has, known, want string
		keep             retention.Keep
		named, stays     []int
	}{
		"known ones":                     {has: "W...W", known: "WWWWW", keep: newest, want: " xxx "},
		"those that no copy knows":       {has: "W...W", keep: newest, want: " xxx "},
		"after an earlier prune":         {has: "x...W", keep: newest, want: " xxx "},
		"not a retained one":             {has: "W...W", known: "WWWWW", keep: days(1), want: " xx  "},
		"not unknown ones that may stay": {has: "W...W", keep: days(1), want: "     "},
		"not a named one":                {has: "W...W", known: "..W..", keep: newest, named: []int{2}, want: " x   "},
		"not a name that no copy knows":  {has: "W...W", keep: newest, named: []int{2}, want: "     "},
		"not what may end a kept chain":  {has: "W...W", keep: newest, stays: []int{0}, want: "     "},
		"but what follows a mark":        {has: "Wx..W", keep: newest, stays: []int{0}, want: "  xx "},
	} {
		t.Run(name, func(t *testing.T) {
			stays := map[repository.Stamp]bool{}
			for _, n := range c.stays {
				stays[chain(n, 0).Stamp] = true
			}
			hole := entries(10*strings.Index(c.has, ".")+1, 10*strings.LastIndex(c.has, ".")+10)
			known := knownOf(c.known, c.named...)
			forgone := placement.Forgone(copyOf(c.has, c.keep), known, []history.Range{hole}, stays)

			var want []history.Range
			if first := strings.Index(c.want, "x"); first >= 0 {
				want = append(want, entries(10*first+1, 10*strings.LastIndex(c.want, "x")+10))
			}
			require.Equal(t, want, forgone)
		})
	}
}

// Whatever a prune knows of the chains in its holes, it gives up none that it would retain if it knew them all. And a
// copy misses a chain only if MayHaveGap says so.
func TestNoKnowledgeLetsAPruneGiveUpARetainedChain(t *testing.T) {
	testkit.Check(t, testkit.Size(300, 5000), func(t *rapid.T) {
		const count = 12
		letters := func(of, label string) string {
			return string(rapid.SliceOfN(rapid.SampledFrom([]rune(of)), count-1, count-1).Draw(t, label)) + "W"
		}
		keep := retention.Keep{Last: 1, Daily: rapid.IntRange(0, 5).Draw(t, "daily"),
			Weekly: rapid.IntRange(0, 2).Draw(t, "weekly"), Monthly: rapid.IntRange(0, 2).Draw(t, "monthly")}
		has := "W" + letters("W..", "has")
		own := copyOf(has, keep)
		var holes []history.Range
		for n, letter := range has {
			if letter == '.' {
				holes = append(holes, entries(10*n+1, 10*n+10))
			}
		}

		forgone := placement.Forgone(own, knownOf("."+letters("W.", "known")), holes, nil)
		for _, v := range placement.Decide(own, knownOf(strings.Repeat("W", count+1))) {
			isGivenUp := slices.ContainsFunc(forgone, func(r history.Range) bool { return r.Has(v.Full) })
			require.False(t, isGivenUp && v.IsMissed(), v.Stamp)
			require.False(t, v.IsMissed() && !own.MayHaveGap(), v.Stamp)
		}
	})
}
