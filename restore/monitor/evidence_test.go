package monitor_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/restoretest"
)

func requireWarning(t *testing.T, v monitor.Verdict, pattern string) {
	t.Helper()
	require.Len(t, v.Findings, 1)
	require.Equal(t, triage.Warning, v.Level)
	require.Regexp(t, pattern, v.Findings[0].Text+" "+v.Findings[0].Next.String())
}

func TestEvidenceOfAFailureOrOfRepeatedDamageIsAWarning(t *testing.T) {
	p, ctx := restoretest.Following(t), t.Context()
	check := func() monitor.Verdict { _, v := checkMaster(t, p, 0); return v }
	for _, where := range []string{p.Repo.String(), p.Shipped.String()} {
		of := auditstate.Of{Repository: p.Repo, Copy: where}
		commands := map[auditstate.Depth]string{auditstate.Present: "ship", auditstate.Intact: "verify"}
		for depth, command := range commands {
			require.NoError(t, of.Write(ctx, depth, auditstate.Record{Failure: "I/O error"}))
			requireWarning(t, check(), "^"+where+": .* has failed: I/O error run zodbrepl "+command)
			require.NoError(t, of.Write(ctx, depth, auditstate.Record{}))
		}
		for _, at := range []time.Time{time.Now().AddDate(0, 0, -3), time.Now()} {
			require.Empty(t, check().Findings)
			_, err := of.AddHealing(ctx, auditstate.Healing{At: at, Files: 1, First: "a.fsz"}, at)
			require.NoError(t, err)
		}
		requireWarning(t, check(), "^"+where+" has repeated damage.* ends within 30 days$")
		require.NoError(t, os.Remove(of.Repository.Path(of.File(ctx, "healed"))))
	}

	own := auditstate.Of{Repository: p.Repo, Copy: p.Repo.String()}
	require.NoError(t, own.Write(ctx, auditstate.Present, auditstate.Record{Failure: "I/O error"}))
	s, err := readStatus(t, monitor.StatusOptions{Places: []monitor.Place{{Source: p.Repo, Local: string(p.Repo)}}})
	require.NoError(t, err)
	requireWarning(t, s.Check(monitor.Limits{}, time.Now()), "run zodbrepl backup -v,")

	outages := auditstate.Record{Due: time.Now().AddDate(0, 0, -3), Tried: time.Now(), Failure: "refused",
		WasAway: true}
	require.NoError(t, own.Write(ctx, auditstate.Present, outages))
	requireWarning(t, check(), "audit has failed: refused")
}

func TestEvidenceIsShownAndJudgedByItsAge(t *testing.T) {
	p, ctx := restoretest.Following(t), t.Context()
	const day = 24 * time.Hour
	limits := monitor.Limits{Audited: 3 * day, CopyVerified: 30 * day}
	first, err := repository.ReadLog(p.Repo).Read(ctx, history.Name{Epoch: 1})
	require.NoError(t, err)
	s, _ := checkMaster(t, p, 0)
	require.Empty(t, s.Check(limits, first.Created.Add(2*day)).Findings, "a new site")
	require.Len(t, s.Check(limits, first.Created.Add(4*day)).Findings, 2)
	require.Len(t, s.Check(limits, first.Created.Add(31*day)).Findings, 4)

	now := time.Now().Add(100 * day).UTC().Truncate(time.Second)
	ctx = clock.With(ctx, clock.Stopped(now))
	type record = auditstate.Record
	recent, old := now.Add(-2*day), now.Add(-60*day)
	good, target := record{Since: recent}, auditstate.Of{Repository: p.Repo, Copy: p.Shipped.String()}
	require.NoError(t, auditstate.Of{Repository: p.Repo, Copy: p.Repo.String()}.Write(ctx, auditstate.Present, good))
	_, err = verify.Repository(ctx, p.Repo, verify.Options{Local: p.Repo, MaxTime: time.Hour})
	require.NoError(t, err)
	for name, c := range map[string]struct {
		present, intact record
		shown, warning  string
		isWell          bool
	}{
		"recent": {good, good,
			"found complete 2 days ago; verified 2 days ago; not encrypted, not locked", "", true},
		"never audited":     {record{}, good, "no audit has passed yet", "complete yet run zodbrepl ship", false},
		"never verified":    {good, record{}, "verification: never", "verified yet run zodbrepl verify", false},
		"verified long ago": {good, record{Since: old, Tried: old}, "; verified", "verified since", false},
		"writer.key": {good, record{Since: recent, IsPartial: true},
			"ago; read 2 days ago except deltas", "", true},
		"an audit is running": {record{Round: auditstate.Round{Began: now}}, good,
			"no audit has passed yet", "", true},
		"an audit never ends": {record{Since: old, Tried: now, Round: auditstate.Round{Began: old}}, good,
			"found complete", "complete since", false},
		"an outage is over": {record{Since: recent, Due: now, Tried: now, Failure: "refused", WasAway: true}, good,
			"found complete", "", true},
		"a finding was accepted": {record{Since: old, Tried: now, Reported: "x"}, good, "found complete", "", true},
		"a long round advances": {good, record{Tried: recent, Round: auditstate.Round{Began: old}},
			"verification: never; verify continues", "", false},
		"a long round has ended": {good, record{Since: old, Tried: recent}, "; verified", "", true},
	} {
		t.Run(name, func(t *testing.T) {
			require.NoError(t, target.Write(ctx, auditstate.Present, c.present))
			require.NoError(t, target.Write(ctx, auditstate.Intact, c.intact))
			s, err := readStatusIn(ctx, t, monitor.StatusOptions{Data: p.G.Path(), Places: []monitor.Place{
				{Source: p.Repo, Local: string(p.Repo)}, {Source: p.Shipped, Local: string(p.Shipped)}}})
			require.NoError(t, err)
			require.Empty(t, s.Check(monitor.Limits{Verified: day}, now).Findings, "that limit judges no target")
			v := s.Check(limits, now)
			if c.warning == "" {
				require.Empty(t, v.Findings)
			} else {
				requireWarning(t, v, c.warning)
			}
			page, err := monitor.Page("", monitor.Sites{Databases: []monitor.Site{{Status: &s, Verdict: v}}}, now)
			require.NoError(t, err)
			require.Contains(t, string(page), c.shown)
			require.Equal(t, c.isWell, strings.Contains(string(page), "All is well"))
			verified := checkedMetrics("", s, v)["zodbrepl_copy_verified_timestamp_seconds"]
			require.Equal(t, !c.intact.IsPartial && !c.intact.Since.IsZero(), len(verified) == 2)
		})
	}
}

func TestEvidenceIsNotOverdueOnANewlyPromotedMaster(t *testing.T) {
	p := restoretest.Following(t)
	p.Forward(1000 * time.Hour)
	_, err := p.Promote()
	require.NoError(t, err)
	p.MustBackupInto(p.Shipped)
	s, err := readStatus(t, monitor.StatusOptions{Data: p.Data,
		Places: []monitor.Place{{Source: p.Shipped, Local: string(p.Shipped)}}})
	require.NoError(t, err)
	limits := monitor.Limits{CopyVerified: time.Hour}
	require.Empty(t, s.Check(limits, s.Promotion.Time.Add(time.Hour)).Findings)
	requireWarning(t, s.Check(limits, s.Promotion.Time.Add(2*time.Hour)), "has not been verified yet")
}

func TestTheFirstBackupAfterAHandoverHasTheTimeOfALag(t *testing.T) {
	for name, prepare := range map[string]func(p *restoretest.Pair, own backend.Dir){
		"an empty repository": func(*restoretest.Pair, backend.Dir) {},
		"that of a former master": func(p *restoretest.Pair, own backend.Dir) {
			require.NoError(t, os.CopyFS(string(own), os.DirFS(string(p.Shipped))))
		},
	} {
		p, own := restoretest.Following(t), backend.Dir(t.TempDir())
		prepare(p, own)
		p.Step(2)
		p.Forward(1000 * time.Hour)
		_, err := p.Promote()
		require.NoError(t, err)
		s, err := readStatus(t, monitor.StatusOptions{Data: p.Data,
			Places: []monitor.Place{{Source: own, Local: string(own)}}})
		require.NoError(t, err)
		isCritical := func(after time.Duration) bool {
			return s.Check(monitor.Limits{Age: time.Hour}, s.Promotion.Time.Add(after)).Level == triage.Critical
		}

		require.True(t, isCritical(time.Minute), "%s: nothing shows that backups will begin", name)
		s.Promotion.Handover = true
		require.Empty(t, s.Check(monitor.Limits{Age: time.Hour}, s.Promotion.Time.Add(time.Minute)).Findings, name)
		require.True(t, isCritical(2*time.Hour), name)
	}
}
