//go:build interop

package cluster

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
)

var (
	rounds = flag.Int("cluster.rounds", 0, "play so many rounds in each layout, instead of a few chosen ones")
	replay = flag.String("cluster.play", "", "play these `faults`, separated by semicolons, instead of random ones; "+
		"with cluster.rounds, over and over")
)

// searching reports whether this is make cluster, and not the short test.
func searching() bool { return *rounds > 0 || *replay != "" }

// severalAtOnce is the name of a round with several faults. In a sequence, the seed of its choices follows the name.
const severalAtOnce = "several at once"

// find returns the fault of a round.
func find(round string, all []fault) (fault, bool) {
	if number, ok := strings.CutPrefix(round, severalAtOnce+" "); ok {
		seed, err := strconv.ParseUint(number, 10, 64)
		return fault{severalAtOnce, severalFail, func(s *site, _ *host) tids {
			return s.several(rand.New(rand.NewPCG(seed, 0)))
		}}, err == nil
	}
	i := slices.IndexFunc(all, func(f fault) bool { return f.name == round })
	if i < 0 {
		return fault{}, false
	}
	return all[i], true
}

// sequence returns the rounds that the flags ask for.
func sequence(t *testing.T, all []fault) (names []string) {
	t.Helper()
	if *replay != "" {
		given := strings.Split(*replay, ";")
		for n := range max(*rounds, len(given)) {
			names = append(names, strings.TrimSpace(given[n%len(given)]))
		}
		return names
	}
	random := rand.New(rand.NewPCG(testkit.Seed(t), uint64(len(all))))
	for range *rounds {
		name := all[random.IntN(len(all))].name
		if random.IntN(4) == 0 {
			name = fmt.Sprint(severalAtOnce, " ", random.Uint32())
		}
		names = append(names, name)
	}
	return names
}

// play sets up a cluster that can have the faults in all, and lets them happen one after the other: the chosen ones,
// unless the flags ask for others. own: each host has its own repository.
func play(t *testing.T, own bool, all []fault, chosen ...string) {
	if searching() {
		chosen = sequence(t, all)
	}
	for _, round := range chosen {
		_, known := find(round, slices.Concat(faults, ofTheShare, ofTheLine))
		require.True(t, known, "there is no fault %q", round)
	}
	for _, round := range chosen {
		if _, ok := find(round, all); !ok {
			t.Skipf("%q is a fault of the other layout", round)
		}
	}
	s := setUp(t, own)
	defer s.logGaps()
	for n, round := range chosen {
		f, _ := find(round, all)
		s.logf("round %d: %s", n+1, round)
		if !s.during(f) {
			s.saveLogs() // now, since a long run may be interrupted
			t.Errorf("round %d failed; its logs are in %s. Replay it, with the round before:\n"+
				"make cluster CLUSTER_PLAY=%q", n+1, s.logs.dir, strings.Join(chosen[max(n-1, 0):n+1], "; "))
		}
	}
	if !searching() {
		s.loseSeenCommit()
	}
}

// logGaps logs the number of rounds, and the shortest, median and longest gap, for each fault.
func (s *site) logGaps() {
	for _, what := range slices.Sorted(maps.Keys(s.gaps)) {
		gaps := s.gaps[what]
		slices.Sort(gaps)
		s.logf("| %s | %d | %.1f | %.1f | %.1f |", what, len(gaps), gaps[0].Seconds(), gaps[len(gaps)/2].Seconds(),
			gaps[len(gaps)-1].Seconds())
	}
}
