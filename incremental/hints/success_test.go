package hints

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
)

func TestTheDurationOfARunIsThatOfTheSameRun(t *testing.T) {
	repo, now := backend.Dir(t.TempDir()), time.Date(2024, 5, 6, 7, 8, 9, 0, time.UTC)
	Verifications.Succeeded(t.Context(), repo, now, 90*time.Minute, true)
	require.Equal(t, []Run{{Verifications, now, 5400}}, LastRuns(repo, Backups, Verifications))
	require.NoError(t, os.Remove(repo.Path(Verifications.file(endedExt))))
	require.Equal(t, []Run{{Verifications, now, 0}}, LastRuns(repo, Verifications))
}
