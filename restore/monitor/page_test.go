package monitor_test

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/monitor/page"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
)

// Everything that others may write is in the page of a hostile site, and none of it acts.
func TestForeignTextInThePageIsText(t *testing.T) {
	const evil = "\"><script>alert(1)</script><img src=x onerror='alert(2)'>\u202eevil\x1b[2J\xff"
	now := time.Now()
	v := monitor.Verdict{Level: triage.Critical, Summary: evil, Findings: []monitor.Finding{
		{Level: triage.Critical, Text: evil, Next: fault.Text(evil)}}}
	s := monitor.Status{Data: evil, Role: evil, Lineage: evil, Copies: []monitor.Copy{{Where: evil, Problem: evil}}}
	s.Drill = &repository.Drill{Repository: evil}
	past := page.Past{Problem: evil, Recent: []page.Commit{{Time: now, User: evil, Description: evil}}}
	site := monitor.Site{Storage: evil, Verdict: v, Status: &s, Past: &past}
	b, err := monitor.Page(evil, monitor.Sites{Level: v.Level, Databases: []monitor.Site{site, site}}, now)
	require.NoError(t, err)
	page := string(b)
	require.Greater(t, strings.Count(page, "evil"), 15)
	require.Equal(t, 1, strings.Count(page, "<script"), "its own")
	require.NotContains(t, page, "<img")
	require.NotRegexp(t, "[\u202e\x1b]", page)
	require.Regexp(t, `script-src 'sha256-[^']+'$`, monitor.PagePolicy())
}

func TestThePageSaysWhichCopyTheDrillHasRead(t *testing.T) {
	now := time.Now()
	s := monitor.Status{Drill: &repository.Drill{Repository: "/mnt/vault", OK: true, Started: now,
		Moments: make([]repository.DrilledMoment, 1)}}
	b, err := monitor.Page("host", monitor.Sites{Databases: []monitor.Site{{Status: &s}}}, now)
	require.NoError(t, err)
	require.Contains(t, string(b), "of /mnt/vault, it took")
	require.NotContains(t, string(b), "without writing")

	s.Drill.Moments[0].UnwrittenBlobs = 1
	b, err = monitor.Page("host", monitor.Sites{Databases: []monitor.Site{{Status: &s}}}, now)
	require.NoError(t, err)
	require.Contains(t, string(b), "without writing the blobs; a real recovery takes longer")
}

// A line break in a next step begins an alternative, and nothing else: each line is escaped and has its label.
func TestEachAlternativeOfANextStepHasItsLine(t *testing.T) {
	for name, c := range map[string]struct {
		next          string
		healthz, page []string
	}{
		"no step":          {},
		"one step":         {"mount it", []string{"mount it"}, []string{"mount it"}},
		"two alternatives": {"if a: x\nif b: y\n", []string{"if a: x", "if b: y"}, []string{"if a: x", "if b: y"}},
		"foreign text": {"rm /a\nok: </p><b>\r\x1b[2J", []string{"rm /a", `ok: </p><b>\x0d\x1b[2J`},
			[]string{"rm /a", `ok: &lt;/p&gt;&lt;b&gt;\x0d\x1b[2J`}},
		"too many lines": {strings.Repeat("x\n", 10) + "y", append(slices.Repeat([]string{"x"}, 9), `x\x0ay`),
			append(slices.Repeat([]string{"x"}, 9), `x\x0ay`)},
	} {
		t.Run(name, func(t *testing.T) {
			want := []string{`a\x0anext: b`}
			for _, step := range c.healthz {
				want = append(want, "next: "+step)
			}
			report := monitor.Report{Message: "a\nnext: b", Next: c.next}
			require.Equal(t, want, strings.Split(report.String(), "\n")[1:])

			f := monitor.Finding{Level: triage.Critical, Text: "a problem", Next: fault.Text(c.next)}
			site := monitor.Site{Verdict: monitor.Verdict{Findings: []monitor.Finding{f, f}}}
			b, err := monitor.Page("bms1", monitor.Sites{Databases: []monitor.Site{site}}, time.Now())
			require.NoError(t, err)
			var shown []string
			for _, m := range regexp.MustCompile(`<p class="next">(.*?)</p>`).FindAllStringSubmatch(string(b), -1) {
				shown = append(shown, m[1])
			}
			require.Equal(t, c.page, shown, "once for both findings")
		})
	}
}

func TestNoLabelOfTheAxisIsCloseToNow(t *testing.T) {
	now := time.Now()
	for days, want := range map[int][]string{1: {"1 hour"}, 6: {"1 day"}, 30: {"1 day", "1 week"}} {
		past := page.Past{Chains: []page.ChainSpan{{Increments: []page.Made{
			{At: now.Add(-time.Duration(days) * 24 * time.Hour)}}}}}
		b, err := monitor.Page("bms1", monitor.Sites{Databases: []monitor.Site{
			{Status: &monitor.Status{}, Past: &past}}}, now)
		require.NoError(t, err)
		require.Equal(t, want, regexp.MustCompile(`1 (hour|day|week|month)\b`).FindAllString(
			string(b[bytes.Index(b, []byte(`<div class="chains">`)):]), -1), "%d days", days)
	}
}

func TestASummaryWithoutATransactionHasNoTime(t *testing.T) {
	for want, s := range map[string]monitor.Status{
		"standby, has no transaction yet":                        {Role: "standby", LockedBy: 1},
		"master, no transaction yet, repositories 1, standbys 0": {Data: "Data.fs", Copies: []monitor.Copy{{}}},
	} {
		require.Equal(t, want, s.Check(monitor.Limits{}, time.Now()).Summary)
	}
}

// A long history and many standbys neither make the page long nor slow.
func TestThePageShowsThatALiveBackupRuns(t *testing.T) {
	for _, runs := range []bool{true, false} {
		status := monitor.Status{Data: "Data.fs", Live: &runs}
		page, err := monitor.Page("host", monitor.Sites{Databases: []monitor.Site{{Status: &status}}}, time.Now())
		require.NoError(t, err)
		require.Contains(t, string(page), map[bool]string{true: "a", false: "no"}[runs]+" live backup is running")
	}
}

func TestThePageOfALongHistoryIsSmall(t *testing.T) {
	now := time.Now()
	past := page.Past{}
	for range 20 {
		c := page.ChainSpan{}
		for i := range 1000 {
			at := now.Add(-time.Duration(20000-1000*len(past.Chains)-i) * time.Minute)
			c.Increments = append(c.Increments, page.Made{At: at, Stored: 1000})
			past.Delays = append(past.Delays, page.Delay{Since: at.Add(-time.Minute), Until: at})
		}
		past.Chains = append(past.Chains, c)
	}
	s := monitor.Status{Copies: make([]monitor.Copy, 1000)}
	for i := range s.Copies {
		s.Copies[i].Where = strings.Repeat("x", 1000)
	}
	site := monitor.Site{Status: &s, Past: &past, Verdict: monitor.Verdict{
		Findings: make([]monitor.Finding, 1000)}}
	b, err := monitor.Page("bms1", monitor.Sites{Databases: []monitor.Site{site}}, now)
	require.NoError(t, err)
	require.Less(t, len(b), 100_000)
	require.Contains(t, string(b), "20000 increments since")
	require.Contains(t, string(b), "15 older chains")
	require.Contains(t, string(b), "and 950 more: zodbrepl status")
}

// The clock of a host was a month ahead, or the whole history is younger than a second.
func TestAWrongClockIsDrawn(t *testing.T) {
	now := time.Now()
	for _, at := range []time.Time{now, now.AddDate(0, 1, 0), now.AddDate(-300, 0, 0), {}} {
		past := page.Past{Delays: []page.Delay{{Since: at, Until: now}, {Since: now, Until: at}}}
		for _, made := range []time.Time{at, now.Add(-time.Hour), at} {
			past.Chains = append(past.Chains, page.ChainSpan{Increments: []page.Made{{At: made}, {At: at}}})
		}
		b, err := monitor.Page("bms1", monitor.Sites{Databases: []monitor.Site{
			{Status: &monitor.Status{}, Past: &past}}}, now)
		require.NoError(t, err)
		require.NotContains(t, string(b), "NaN")
	}
}

func TestThePastIsInTheLog(t *testing.T) {
	p := restoretest.Following(t)
	p.Grow(1)
	waited := p.Clock
	p.Forward(time.Hour)
	p.Step(1)
	late := p.Clock
	next := retention.Options{}
	past := monitor.ReadPast(t.Context(), p.G.Path(), p.Repo, next, p.Now())
	require.Empty(t, past.Problem)
	require.Len(t, past.Chains, 1)
	require.Len(t, past.Chains[0].Increments, 3)
	last := past.Delays[len(past.Delays)-1]
	require.WithinDuration(t, waited, last.Since, 2*time.Second)
	require.WithinDuration(t, late, last.Until, 5*time.Second)
	require.Len(t, past.Recent, 8)
	require.NotEmpty(t, past.Recent[0].User+past.Recent[1].User+past.Recent[2].User)

	p.Forward(time.Hour)
	p.Grow(1)
	p.Backup(restoretest.AsFull)
	past = monitor.ReadPast(t.Context(), p.G.Path(), p.Repo, next, p.Now())
	last = past.Delays[len(past.Delays)-1]
	require.True(t, last.AtMost, "which of its transactions is the first new one?")
	require.Greater(t, last.Until.Sub(last.Since), time.Hour)

	require.NoError(t, os.RemoveAll(string(p.Repo)))
	past = monitor.ReadPast(t.Context(), p.G.Path(), p.Repo, next, p.Now())
	require.Contains(t, past.Problem, "does not exist")
	require.Len(t, past.Recent, 8, "Data.fs is there")
}

// The page shows what zodbrepl prune --dry-run prints.
func TestThePageShowsWhatTheNextPruneRemoves(t *testing.T) {
	p := restoretest.Following(t)
	for range 3 {
		p.Forward(24 * time.Hour)
		p.Step(1, restoretest.AsFull)
		p.Step(1)
	}
	_, err := p.Watch()
	require.NoError(t, err)
	for name, next := range map[string]retention.Options{
		"chains":             {Keep: retention.Keep{Last: 1}},
		"the ends of chains": {Keep: retention.Keep{Daily: 3, Last: 4}, CutChains: true},
		"none":               {Keep: retention.Keep{Last: -1}},
		"not known":          {},
	} {
		next.DryRun, next.Now = true, p.Now
		past := monitor.ReadPast(t.Context(), p.G.Path(), p.Repo, next, p.Now())
		require.Empty(t, past.Problem)
		want := "<h3>Backups</h3>"
		if past.Prunes {
			planned, err := retention.Prune(t.Context(), p.Repo, next)
			require.NoError(t, err)
			removed := 0
			for i, c := range planned.Chains {
				require.Equal(t, c.Removed, past.Chains[i].Removed, name)
				removed += c.Removed
			}
			require.Equal(t, name != "none", removed > 0, name)
			want = fmt.Sprintf("; the next prune removes %d</p>", removed)
		}
		b, err := monitor.Page("bms1", monitor.Sites{Databases: []monitor.Site{{Status: &monitor.Status{},
			Past: &past}}}, p.Now())
		require.NoError(t, err)
		page := strings.ReplaceAll(string(b), "removes none", "removes 0")
		require.Contains(t, page, want, name)
		require.Equal(t, past.Prunes, strings.Contains(page, "the next prune"), name)
	}
}

func TestAPlaceThatHangsKeepsNobodyFromThePage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begun, free := make(chan bool, 9), make(chan bool)
		r := &page.PastReader{Read: func() page.Past {
			begun <- true
			<-free
			return page.Past{Problem: "read"}
		}}
		require.Nil(t, r.Last())
		<-begun
		require.Nil(t, r.Last())
		require.Empty(t, begun, "one reads, however many look")
		close(free)
		synctest.Wait()
		require.Equal(t, "read", r.Last().Problem)
	})
	require.Nil(t, (*page.PastReader)(nil).Last())
}

func TestOnlyTheWorkOfAReadingDelaysTheNext(t *testing.T) {
	for name, c := range map[string]struct{ waits, works, pause time.Duration }{
		"quick":            {0, 0, 10 * time.Second},
		"waits for a turn": {9 * time.Second, 0, 10 * time.Second},
		"large":            {0, 4 * time.Second, 200 * time.Second},
		"hangs":            {0, time.Hour, 10 * time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			var readings atomic.Int32
			r := &page.PastReader{Read: func() page.Past {
				if readings.Add(1) > 1 {
					return page.Past{}
				}
				time.Sleep(c.waits)
				defer time.Sleep(c.works)
				return page.ReadPast(t.Context(), nil, nil, nil, retention.Options{}, time.Now())
			}}
			due := time.Now().Add(c.waits + c.works + c.pause)
			r.Last()
			time.Sleep(time.Until(due) - time.Second)
			r.Last()
			require.EqualValues(t, 1, readings.Load(), name)
			time.Sleep(2 * time.Second)
			r.Last()
			require.EqualValues(t, 2, readings.Load(), name)
		})
	}
}

func TestAWatchThatHasJustBegunIsNoEmergency(t *testing.T) {
	h := &monitor.Health{}
	_, page, header := get(t, h, "GET", "/", "")
	require.Contains(t, page, "<h1>Cannot determine whether all is well</h1>")
	require.Equal(t, monitor.PagePolicy(), header.Get("Content-Security-Policy"))
	h.Began(node.State{})
	_, page, _ = get(t, h, "GET", "/", "")
	require.Contains(t, page, "<h1>One problem to check</h1>", "it has much to apply")
	require.NotContains(t, page, "ZEO clients")
	h.Clients = func() node.Clients {
		return node.Clients{Connected: []node.Client{{Label: "<reports>", Address: "10.0.0.7:1234"}}, Requests: 17}
	}
	_, page, _ = get(t, h, "GET", "/", "")
	require.Contains(t, page, "<dt>ZEO clients</dt><dd>1</dd><dd>17 requests, 0 refused writes</dd>")
	require.Contains(t, page, "<tr><td><bdi>10.0.0.7:1234</bdi><td><bdi>&lt;reports&gt;</bdi>")
}
