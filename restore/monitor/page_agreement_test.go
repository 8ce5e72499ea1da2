package monitor_test

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/roster"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/timezone"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/monitor/page"
	"zodbrepl/restore/restoretest"
	"zodbrepl/transport/live"
)

func TestAStandbyStaysInViewWhileItsTargetIsAway(t *testing.T) {
	p := restoretest.Following(t)
	statuses, _, err := repository.ReadStandbyStatuses(t.Context(), p.Shipped)
	require.NoError(t, err)
	where := statuses[0].Host + ":" + statuses[0].Data
	former := repository.StandbyStatus{Node: "1", Host: "former", Role: "promoted"}
	hint := hints.ReadTarget(t.Context(), p.Repo, p.Shipped.String())
	hint.Exclusive = p.Shipped.String()
	roster.Remember(&hint, append(statuses, former))
	require.NoError(t, hint.Write(t.Context(), p.Repo))
	show := func() (facts, copies string, v monitor.Verdict) {
		s, v := checkMaster(t, p, 0)
		page := pageOf(t, monitor.Site{Status: &s, Verdict: v, Past: &page.Past{Chains: []page.ChainSpan{
			{Increments: []page.Made{{At: p.Clock}}}}}}, p.Clock)
		beforeCharts, _, _ := strings.Cut(page, `<svg class="day"`)
		return between(page, `<dl class="facts"`, "</dl>"), between(beforeCharts, `<ul class="copies">`, "</ul>"), v
	}

	facts, copies, _ := show()
	require.Contains(t, facts, "<dt>Standby</dt><dd>up to date</dd><dd>"+where)
	require.Equal(t, 1, strings.Count(copies, where))

	require.NoError(t, os.RemoveAll(string(p.Shipped)))
	for _, state := range []string{"the target is gone", "only its mount point is there"} {
		facts, copies, v := show()
		require.Contains(t, facts, `"UNKNOWN"><dt>Standby</dt><dd>not known</dd><dd>`+where, state)
		require.Regexp(t, `<li class="UNKNOWN"><svg[^<]*<circle[^<]*<path[^<]*</svg><div><p><bdi>`+
			regexp.QuoteMeta(where), copies, state)
		require.NotContains(t, copies, "former", state)
		require.Len(t, v.Findings, 1, "%s: the target is the only problem", state)
		require.NoError(t, os.MkdirAll(string(p.Shipped), 0o755))
	}
}

func TestTheMessagesOnThePageHaveItsZone(t *testing.T) {
	timezone.SetSite(func() (*time.Location, error) { return timezone.Load("Europe/Berlin") })
	defer timezone.SetSite(nil)
	now := time.Date(2024, 3, 1, 12, 0, 0, 0, time.UTC)
	const command, file = "zodbrepl recover --at 2024-03-01T10:30:00Z", "/srv/old-2024-03-01T10:30:00Z"
	s := monitor.Status{Data: file, LastTime: now, Copies: []monitor.Copy{{Where: "/mnt/a", IsEncrypted: new(true),
		IsLocked: new(true), LockedUntil: now.Add(time.Hour)}}}
	site := monitor.Site{Status: &s, Read: now, Verdict: s.Check(monitor.Limits{}, now), Past: &page.Past{
		Problem: "up to " + fault.Time(now), Recent: []page.Commit{{Time: now}}}}
	site.Findings = []monitor.Finding{{Level: triage.Warning, Next: fault.Text(command),
		Text: "damaged (found at 2024-02-29T23:30:00.25Z = 2024-03-01 08:30:00 JST) in " + file}}

	page := pageOf(t, site, now)
	for _, shown := range []string{"(found at 2024-03-01 00:30:00 CET) in " + file, command,
		"locked until 2024-03-01 14:00:00 CET", "last transaction 2024-03-01 13:00:00 CET"} {
		require.Contains(t, page, shown)
	}
	require.NotRegexp(t, `UTC|JST|\dZ`, strings.NewReplacer(command, "", file, "").Replace(page))
}

func TestTheChartShowsTheWaitForTheJournalOfALiveBackup(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		g, err := fixtures.Create(filepath.Join(t.TempDir(), "Data.fs"), fixtures.Options{NoSync: true})
		require.NoError(t, err)
		defer g.Close()
		repo := backend.Dir(t.TempDir())
		commit := func(bytes int, then time.Duration) {
			_, err := g.Commit("", "", fixtures.Record{Data: make([]byte, bytes)})
			require.NoError(t, err)
			time.Sleep(then)
		}
		backUp := func(ctx context.Context, had history.Boundary) error {
			_, err := incremental.Backup(ctx, incremental.BackupOptions{Data: g.Path(), Repository: repo,
				Delivered: had})
			return err
		}
		runLive := func(work func()) {
			ctx, stop := context.WithCancel(t.Context())
			ended := make(chan error)
			go func() {
				ended <- live.Run(ctx, live.Options{Data: g.Path(), Repository: repo, Backup: backUp, Deaf: true,
					Poll: time.Second})
			}()
			time.Sleep(time.Minute)
			work()
			stop()
			require.NoError(t, <-ended)
		}
		chart := func(role string) string {
			past := monitor.ReadPast(t.Context(), g.Path(), repo, retention.Options{}, time.Now())
			site := monitor.Site{Status: &monitor.Status{Data: g.Path(), Role: role}, Past: &past}
			return between(pageOf(t, site, time.Now()), "Waiting for a backup, last 24 hours</h3> <p>", "</p>")
		}

		commit(1, 0)
		runLive(func() {
			for range 8 {
				commit(1, 100*time.Second)
			}
			commit(2<<20, time.Minute) // too large for the journal
			commit(1, time.Minute)
		})
		require.Regexp(t, `^At most [12]s$`, chart("master"))
		require.Empty(t, chart("standby"), "it does not know when the journal had each commit")

		commit(1, 7*time.Minute)
		runLive(func() { commit(1, time.Minute) })
		require.Equal(t, "At most 7m", chart("master"), "no backup was running")
	})
}
