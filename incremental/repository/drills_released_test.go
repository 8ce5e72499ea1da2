package repository

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
)

// No scenario of scripts/release/sample has a scratch directory that is too small for the blobs.
func TestAReleasedDrillThatHasNotWrittenItsBlobsIsRead(t *testing.T) {
	const stored = `{"repository": "/srv/repo", "host": "bms1", "started_at": "2024-03-01T10:00:00Z", "ok": true,
		"drilled_moments": [{"chain": "2024-03-01-09-00-00", "blob_count": 3, "unwritten_blob_count": 2}]}`
	repo := backend.Dir(t.TempDir())
	require.NoError(t, os.Mkdir(repo.Path("drills"), 0o755))
	require.NoError(t, os.WriteFile(repo.Path("drills/2024-03-01-10-00-00.json"), []byte(stored), 0o644))

	last, _, err := ReadDrills(t.Context(), repo)
	require.NoError(t, err)
	require.EqualValues(t, 2, last.Moments[0].UnwrittenBlobs)
}
