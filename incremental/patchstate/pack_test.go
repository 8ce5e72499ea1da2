package patchstate

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
)

func TestTheLastPackIsReadBackUnlessItsRecordIsDamaged(t *testing.T) {
	repo := backend.Dir(t.TempDir())
	require.Nil(t, LastPack(t.Context(), repo))

	pack := Pack{File: "a.fsz", Created: time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC), Stored: 900, Patch: 20}
	require.NoError(t, pack.Write(t.Context(), repo))
	require.Equal(t, &pack, LastPack(t.Context(), repo))

	require.NoError(t, os.Truncate(repo.Path("hints/pack"), 10))
	require.Nil(t, LastPack(t.Context(), repo))
}

func TestAPackDescribesItsPatchOrWhyItHasNone(t *testing.T) {
	for pack, want := range map[Pack]string{
		{Stored: 900}:                    "a full backup of 900 B",
		{Stored: 900, Patch: 20}:         "a patch of 20 B for a full backup of 900 B",
		{Stored: 900, Obstacle: "a gap"}: "a full backup of 900 B without a patch: a gap",
		{Stored: 900, Saving: 800}:       "a full backup of 900 B; patches would have saved each target about 800 B",
	} {
		require.Equal(t, want, pack.String())
	}
}

func TestAPackKeepsTheReasonThatAnEarlierReleaseHasStored(t *testing.T) {
	repo := backend.Dir(t.TempDir())
	stored := `{"file": "a.fsz", "stored_bytes": 900, "patch_obstacle": "the standby b runs an earlier release"}`
	require.NoError(t, backend.WriteFile(t.Context(), repo, packHint, []byte(stored)))

	want := &Pack{File: "a.fsz", Stored: 900, Obstacle: "the standby b runs an earlier release"}
	require.Equal(t, want, LastPack(t.Context(), repo))
}
