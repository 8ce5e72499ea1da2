package audit_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/audit"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/hints"
)

// liveTurn takes a turn on the master's blob directory if one is due, and returns the reads of the repository.
func (s *site) liveTurn() int64 {
	l := audit.Live{Data: s.G.Path(), Blobs: s.MasterBlobs(), Log: s.Site.Log,
		Records: auditstate.Of{Repository: s.Repo, Copy: s.MasterBlobs()}}
	src := &counted{Place: s.Repo}
	if l.IsDue(s.ctx) {
		l.Turn(s.ctx, src, hints.ReadOwn(s.ctx, s.Repo).Log.Head)
	}
	return src.requests.Load()
}

func TestEachLostLiveBlobIsAFindingUntilItIsBack(t *testing.T) {
	audit.OneBlobATurn(t)
	s := newSite(t)
	live := audit.Copy{Place: backend.Dir(s.MasterBlobs())}
	round := func(after time.Duration) (turns int) {
		for s.wait(after); s.liveTurn() > 0; turns++ {
			require.Less(t, turns, 10)
		}
		return turns
	}
	require.Zero(t, round(0))
	require.Greater(t, round(audit.Period), 4)
	for name, content := range s.files(live, `\.blob$`) {
		path := filepath.Join(s.MasterBlobs(), name)
		s.harm(path, "cut")
		round(audit.Period)
		round(audit.Retry)
		require.Contains(t, s.findings(s.own)[0].Problem, path)
		require.Equal(t, 1, strings.Count(s.warnings.String(), "\n"))
		require.NoError(t, os.WriteFile(path, []byte(content), 0o640))
		round(audit.Retry)
		require.Empty(t, s.findings(s.own))
		s.warnings.Reset()
	}
}

func TestTheAuditOfLiveBlobsReadsEachEntryOnce(t *testing.T) {
	s := newSite(t)
	s.liveTurn()
	day := func() int64 { s.wait(24 * time.Hour); return s.liveTurn() }
	day()
	idle := day()
	for range 5 {
		s.StepBlobs(901)
	}
	require.Greater(t, day(), idle)
	require.Equal(t, idle, day())
}

func TestBlobsThatAPackHasRemovedAreNotMissed(t *testing.T) {
	s := newSite(t)
	s.liveTurn()
	require.NoError(t, os.WriteFile(s.G.Path(), []byte("FS30"), 0o640))
	s.harm(s.first(audit.Copy{Place: backend.Dir(s.MasterBlobs())}, `\.blob$`), "removed")
	s.wait(24 * time.Hour)
	require.NotZero(t, s.liveTurn())
	require.Empty(t, s.findings(s.own))
}
