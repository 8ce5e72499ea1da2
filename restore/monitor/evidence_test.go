package monitor_test

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/evidence"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/restoretest"
)

func requireWarning(t *testing.T, v monitor.Verdict, pattern string) {
	t.Helper()
	require.Len(t, v.Findings, 1)
	require.Equal(t, monitor.Warning, v.Level)
	require.Regexp(t, pattern, v.Findings[0].Text+" "+v.Findings[0].Next)
}

func TestEvidenceOfAFailureOrOfRepeatedDamageIsAWarning(t *testing.T) {
	p, ctx := restoretest.Following(t), t.Context()
	check := func() monitor.Verdict { _, v := checkMaster(t, p, 0); return v }
	for _, where := range []string{p.Repo.String(), p.Shipped.String()} {
		of := evidence.Of{Repository: p.Repo, Copy: where}
		for depth, command := range map[evidence.Depth]string{evidence.Present: "ship", evidence.Intact: "verify"} {
			require.NoError(t, of.Write(ctx, depth, evidence.Record{Failure: "I/O error"}))
			requireWarning(t, check(), "^"+where+": .* has failed: I/O error run zodbrepl "+command)
			require.NoError(t, of.Write(ctx, depth, evidence.Record{}))
		}
		for _, at := range []time.Time{time.Now().AddDate(0, 0, -3), time.Now()} {
			require.Empty(t, check().Findings)
			_, err := of.AddHealing(ctx, evidence.Healing{At: at, Files: 1, First: "a.fsz"}, at)
			require.NoError(t, err)
		}
		requireWarning(t, check(), "^"+where+" has repeated damage.* rm "+of.HealingsPath()+"$")
		require.NoError(t, os.Remove(of.HealingsPath()))
	}

	own := evidence.Of{Repository: p.Repo, Copy: p.Repo.String()}
	require.NoError(t, own.Write(ctx, evidence.Present, evidence.Record{Failure: "I/O error"}))
	s, err := readStatus(t, monitor.StatusOptions{Places: []monitor.Place{{Source: p.Repo, Local: string(p.Repo)}}})
	require.NoError(t, err)
	requireWarning(t, s.Check(monitor.Limits{}, time.Now()), "run zodbrepl backup,")
}
