package main

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/finding"
)

// newReportedSite returns a site whose standby b has followed a copy, and has reported damage there that is repaired.
func newReportedSite(t *testing.T, from, settings string) *nightly {
	s := newNightly(t, "directory", settings)
	s.nights(1, 1, "backup")
	s.run(0, "watch B --once --node-name b --from "+from)

	record := finding.Open(t.Context(), "b/Data.fs", nil)
	damage := finding.New(finding.DamagedObjects, finding.Broad, "b/Data.fs", errors.New("it is damaged"))
	require.NoError(t, record.Add(hostContext(t), damage))
	s.run(0, "watch B --once --node-name b --from "+from)
	require.NoError(t, record.Clear(t.Context(), finding.DamagedObjects, finding.Broad))
	return s
}

// promoteWithout makes b the master while a copy is away.
func (s *nightly) promoteWithout(dir string) {
	require.NoError(s.t, errors.Join(os.Rename(dir, "away"), os.RemoveAll("a")))
	s.run(0, "promote B --node-name b --outage-limit 1s")
	require.NoError(s.t, os.Rename("away", dir))
	s.data = "b/Data.fs"
	s.blobs = "b/blobs"
}

func TestAStatusEndsWithThePromotionOfItsNode(t *testing.T) {
	const policy = "node-name: b\nkeep-last: 1\nmax-age: 1000d\n"
	for _, pruning := range []string{"backup --full --prune", "repozo -BFzk -f b/Data.fs --blobs b/blobs -r repo"} {
		t.Run(pruning[:6], func(t *testing.T) {
			s := newReportedSite(t, "repo", "")
			s.promoteWithout("repo")
			s.configure(policy)
			s.run(0, "backup")

			require.Contains(t, s.run(6, "wait --timeout 300ms"), "no standby has reported")
			require.Contains(t, s.run(3, "retire b"), "is the master")
			require.Contains(t, s.run(2, "retire c"), "standbys: none")

			t.Setenv("ZODBREPL_CONFIG", "")
			require.NotContains(t, s.run(0, "status -r repo"), "b:")
			s.configure(policy)
			t.Setenv("ZODBREPL_NODE_NAME", "b")
			s.upload(9, "more")
			said(t, 0, pruning)
			require.Len(t, s.chains("repo"), 1)
		})
	}
}

func TestAStatusEndsWithANewerOneInAnotherCopy(t *testing.T) {
	for _, way := range [][2]string{{"TARGET", "out"}, {"out", "TARGET"}, {"repo", "TARGET"}, {"TARGET", "repo"}} {
		t.Run(way[0]+" to "+way[1], func(t *testing.T) {
			s := newReportedSite(t, way[0], "targets: [TARGET, out]")
			s.configure("targets: [TARGET, out]")
			for range 3 {
				s.nights(1, 1, "backup --full")
				s.run(0, "watch B --once --node-name b --from "+way[1])
			}

			// This is a prune on the host of that copy, which knows no other.
			t.Setenv("ZODBREPL_CONFIG", "")
			left := s.expand(way[0])
			s.run(0, "prune --keep-last 1 -r "+left)
			require.Len(t, s.chains(left), 1)
			require.Len(t, filesBelow(t, filepath.Join(s.expand(way[1]), "standby")), 1)
		})
	}
}

func TestARelayEndsTheStatusOfAStandbyThatMovesAlongItsCascade(t *testing.T) {
	s := newReportedSite(t, "TARGET", "targets: [TARGET]")
	for range 2 {
		s.nights(1, 1, "backup --full")
		s.run(0, "ship -r TARGET --target out --node-name relay --prune-targets=false")
		s.run(0, "watch B --once --node-name b --from out")
	}
	s.nights(2, 1, "backup --full")
	require.Len(t, s.chains(s.dir), 2)
}
