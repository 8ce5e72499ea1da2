package patchstate

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/repository"
)

func isMaster(a repository.StandbyStatus) bool { return a.Host == "master" }

// changeHint changes the hint about a target that has just got a shipment from repo.
func changeHint(t *testing.T, repo backend.Dir, target string, change func(*hints.Hint)) {
	t.Helper()
	h := hints.Read(t.Context(), repo, hints.TargetPrefix+target)
	h.Exclusive = target
	h.Seen = time.Now()
	change(&h)
	require.NoError(t, hints.Write(t.Context(), repo, hints.TargetPrefix+target, h))
}

func expire(h *hints.Hint) { h.Seen = h.Seen.Add(-9 * 24 * time.Hour) }

func TestOnlyRecentTargetsCanAskForPatches(t *testing.T) {
	repo := backend.Dir(t.TempDir())
	changeHint(t, repo, "near", func(h *hints.Hint) { hints.SetWantsPatches(h, false) })
	changeHint(t, repo, "far", func(h *hints.Hint) { hints.SetWantsPatches(h, true) })
	require.Equal(t, map[string]bool{"near": false, "far": true}, Remembered(t.Context(), repo))
	require.True(t, IsWanted(t.Context(), repo))

	changeHint(t, repo, "far", expire)
	require.Equal(t, map[string]bool{"near": false}, Remembered(t.Context(), repo))
	require.False(t, IsWanted(t.Context(), repo))
}

func TestAStandbyThatMayNotReadPatchesIsAnObstacle(t *testing.T) {
	target := backend.Dir(t.TempDir())
	statuses := []repository.StandbyStatus{
		{Host: "upgraded", Role: "standby", ReadsPatches: true},
		{Host: "master", Role: "standby"},
		{Host: "former", Role: "promoted"},
	}
	require.Empty(t, Obstacle(target, statuses, nil, isMaster))

	unreadable := []repository.Problem{{File: "standby/torn"}}
	require.Contains(t, Obstacle(target, statuses, unreadable, isMaster), "standby/torn")

	statuses = append(statuses, repository.StandbyStatus{Host: "old", Data: "/srv/Data.fs", Role: "standby"})
	require.Contains(t, Obstacle(target, statuses, nil, isMaster), "old:/srv/Data.fs")
}

func TestATargetThatIsDownCountsAsItsLastShipmentFoundIt(t *testing.T) {
	repo := backend.Dir(t.TempDir())
	down := errors.New("no route")
	require.Contains(t, Recall(t.Context(), repo, "far", down), down.Error())

	for _, obstacle := range []string{"an old standby", ""} {
		changeHint(t, repo, "far", func(h *hints.Hint) { hints.SetPatchObstacle(h, obstacle) })
		require.Equal(t, obstacle, Recall(t.Context(), repo, "far", down))
	}
}

func TestTheRecentTargetsOfARelayCount(t *testing.T) {
	repo := backend.Dir(t.TempDir())
	relay := backend.Dir(t.TempDir())
	changeHint(t, relay, "far", func(*hints.Hint) {})
	require.NotEmpty(t, Ask(t.Context(), repo, relay, isMaster), "the relay has not checked its standbys")

	for _, obstacle := range []string{"", "an old standby"} {
		changeHint(t, relay, "far", func(h *hints.Hint) { hints.SetPatchObstacle(h, obstacle) })
		require.Equal(t, obstacle, Ask(t.Context(), repo, relay, isMaster))
	}
	require.Empty(t, Ask(t.Context(), relay, relay, isMaster), "a host asks its own targets directly")

	changeHint(t, relay, "far", expire)
	require.Empty(t, Ask(t.Context(), repo, relay, isMaster))
}
