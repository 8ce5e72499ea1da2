package patchstate

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
)

// changeHint changes the hint about a target that has just got a shipment from repo.
func changeHint(t *testing.T, repo backend.Dir, target string, change func(*hints.Target)) {
	t.Helper()
	h := hints.ReadTarget(t.Context(), repo, target)
	h.Exclusive = target
	h.Seen = time.Now()
	change(&h)
	require.NoError(t, h.Write(t.Context(), repo))
}

func expire(h *hints.Target) { h.Seen = h.Seen.Add(-9 * 24 * time.Hour) }

func TestOnlyRecentTargetsCanAskForPatches(t *testing.T) {
	repo := backend.Dir(t.TempDir())
	changeHint(t, repo, "near", func(h *hints.Target) { h.WantsPatches = false })
	changeHint(t, repo, "far", func(h *hints.Target) { h.WantsPatches = true })
	require.Equal(t, map[string]bool{"near": false, "far": true}, Remembered(t.Context(), repo))
	require.True(t, IsWanted(t.Context(), repo))

	changeHint(t, repo, "far", expire)
	require.Equal(t, map[string]bool{"near": false}, Remembered(t.Context(), repo))
	require.False(t, IsWanted(t.Context(), repo))
}
