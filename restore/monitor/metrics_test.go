package monitor_test

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/copies/holds"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// checkedMetrics returns the metrics of a check.
func checkedMetrics(storage string, s monitor.Status, v monitor.Verdict) monitor.Metrics {
	m := monitor.Metrics{}
	m.SetVerdict(storage, v, time.Unix(1700000000, 0))
	m.SetStatus(storage, s, v)
	return m
}

func TestMetricsOfACheck(t *testing.T) {
	p := restoretest.Following(t)
	p.Grow(2)
	s, v := checkMaster(t, p, 90*time.Minute)
	m := checkedMetrics("main", s, v)
	require.Equal(t, 2.0, m["zodbrepl_check_level"][`storage="main"`])
	require.Equal(t, 1.0, m["zodbrepl_master"][`storage="main"`])
	require.Len(t, m["zodbrepl_copy_lag_seconds"], 3)
	copied := `storage="main",copy="` + p.Repo.String() + `"`
	require.InDelta(t, 5400, m["zodbrepl_copy_lag_seconds"][copied], 60)
	require.Equal(t, 2.0, m["zodbrepl_copy_missing_transactions"][copied])
	require.Contains(t, m.String(), "\n# HELP zodbrepl_master 1 if this host is the master of the database, 0 if it "+
		"is a standby.\n# TYPE zodbrepl_master gauge\nzodbrepl_master{storage=\"main\"} 1\n")

	require.NoError(t, os.Rename(string(p.Shipped), string(p.Shipped)+".away"))
	m = checkedMetrics("main", first(checkMaster(t, p, 0)), v)
	require.Len(t, m["zodbrepl_copy_missing_transactions"], 1, "nothing is claimed of what could not be read")

	s = statusOf(t, p.Data, p.Repo)
	m = checkedMetrics("main", s, s.Check(monitor.Limits{}, s.LastTime))
	require.Equal(t, 0.0, m["zodbrepl_master"][`storage="main"`])
	require.Equal(t, float64(p.State().Applied.Position), m["zodbrepl_data_size_bytes"][`storage="main"`])
	require.Equal(t, 1.0, m["zodbrepl_condition_info"][`storage="main",condition="current"`])
	require.Empty(t, m["zodbrepl_copy_missing_transactions"], "a standby does not know it")
}

// Otherwise two hosts would be masters.
func TestAHostWithOnlyARepositoryIsNoMaster(t *testing.T) {
	p := restoretest.Following(t)
	s, err := monitor.ReadStatus(t.Context(), monitor.StatusOptions{Places: []monitor.Place{
		{Source: p.Shipped, Local: string(p.Shipped)}}})
	require.NoError(t, err)
	m := checkedMetrics("main", s, s.Check(monitor.Limits{}, s.LastTime))
	require.Empty(t, m["zodbrepl_master"])
	require.NotEmpty(t, m["zodbrepl_copy_last_transaction_timestamp_seconds"])
}

func first(s monitor.Status, _ monitor.Verdict) monitor.Status { return s }

func TestMetricsOfAWatch(t *testing.T) {
	p := restoretest.Following(t)
	h := &monitor.Health{Storage: "main"}
	before := p.State().Applied.Position
	p.Start(func(o *standby.WatchOptions) { o.Observer = h })
	p.Step(1)
	p.UntilApplied(p.Step(2).Boundary)
	value := func(name string) float64 { return h.Metrics()[name][`storage="main"`] }
	until := func(name string, want float64) { // the state is written before the watch reports it
		t.Helper()
		require.Eventually(t, func() bool { return value(name) == want }, restoretest.WaitLimit, restoretest.WaitTick,
			"%s is %v, not %v", name, value(name), want)
	}
	until("zodbrepl_healthy", 1)
	until("zodbrepl_applied_increments_total", 2)
	until("zodbrepl_applied_bytes_total", float64(p.State().Applied.Position-before))
	require.Equal(t, float64(p.State().Epoch()), value("zodbrepl_epoch"))
	code, body, header := get(t, h, "GET", "/metrics", "application/json")
	require.Equal(t, 200, code)
	require.Equal(t, "text/plain; version=0.0.4; charset=utf-8", header.Get("Content-Type"))
	require.Contains(t, body, "\n# TYPE zodbrepl_applied_increments_total counter\n"+
		"zodbrepl_applied_increments_total{storage=\"main\"} 2\n")

	require.Contains(t, body, "\n# TYPE zodbrepl_apply_seconds histogram\nzodbrepl_apply_seconds_bucket{storage="+
		"\"main\",le=\"0.01\"} ")
	require.Regexp(t, `\{storage="main",le="1000"\} [12]\n.*,le="\+Inf"\} [12]\n.*_sum.* \S+\n.*_count.* [12]\n`,
		body)
	require.NotContains(t, body, "zodbrepl_conditions_total")

	deltas := value("zodbrepl_applied_bytes_total")
	full := p.Step(1, restoretest.AsFull)
	p.UntilApplied(full.Boundary)
	until("zodbrepl_applied_increments_total", 3)
	until("zodbrepl_applied_bytes_total", deltas+float64(full.Position)) // a full is written whole
}

func TestMetricsCountTheConditionsOfAWatch(t *testing.T) {
	clock := time.Unix(1700000000, 0)
	h := &monitor.Health{Now: func() time.Time { return clock }}
	h.Began(node.State{})
	gap, full := fault.New(fault.Gap, "a delta is missing"), errors.New("the disk is full")
	for _, err := range []error{nil, gap, gap, nil, gap, full, nil} {
		h.Polling()
		h.Polled(node.State{}, err)
	}
	m := h.Metrics()
	require.Equal(t, map[string]float64{`storage="",condition="gap"`: 2, `storage="",condition="failed"`: 1},
		m["zodbrepl_conditions_total"])

	// The pause between two polls does not count.
	for _, d := range []time.Duration{time.Millisecond, time.Second, time.Hour} {
		clock = clock.Add(time.Minute)
		h.Polling()
		for range 2 {
			clock = clock.Add(d)
			h.Applied(node.State{}, 1, 1)
		}
	}
	m = h.Metrics()
	for le, n := range map[string]float64{"0.01": 2, "0.1": 2, "1": 4, "10": 4, "1000": 4, "+Inf": 6} {
		require.Equal(t, n, m["zodbrepl_apply_seconds_bucket"][`storage="",le="`+le+`"`], le)
	}
	require.InDelta(t, 7202.002, m["zodbrepl_apply_seconds_sum"][`storage=""`], 1e-6)
	require.Equal(t, 6.0, m["zodbrepl_apply_seconds_count"][`storage=""`])
}

// The faces, the documentation, the alerts and the dashboard know the same metrics.
func TestEveryMetricIsKnownEverywhere(t *testing.T) {
	p := restoretest.Following(t)
	require.NoError(t, repository.WriteDrill(t.Context(), p.Repo, repository.Drill{OK: true, Started: time.Now(),
		Moments: make([]repository.DrilledMoment, 1)}))
	_, err := verify.Repository(t.Context(), p.Repo, verify.Options{Local: p.Repo,
		MaxTime: time.Hour})
	require.NoError(t, err)
	hints.Backups.HasFailed(t.Context(), p.Repo, fault.Refused)
	s, v := checkMaster(t, p, 0)
	daily := int64(1)
	s.Copies[0].Daily, s.Copies[0].FullAt = &daily, time.Now()
	s.Copies[1].Complete, s.Copies[1].PartlyVerified, s.Copies[1].Healed = time.Now(), time.Now(), time.Now()
	s.Findings, s.Held = make([]monitor.RecordedFinding, 1), make([]holds.Shown, 1)
	h := &monitor.Health{Clients: func() node.Clients { return node.Clients{} }}
	st := p.State()
	h.Began(st)
	h.Polling()
	h.Listed(nil)
	h.Applied(st, 1, 1)
	h.Polled(st, fault.New(fault.Gap, "gap"))
	standing := monitor.Status{Role: string(node.Standby)}
	all := checkedMetrics("", s, v).String() + h.Metrics().String() +
		checkedMetrics("", standing, standing.Check(monitor.Limits{}, time.Now())).String()
	live, measured := &monitor.Live{}, monitor.Metrics{}
	live.Arrives("target", nil)
	measured.SetLive("", live)
	all += measured.String()
	names := func(text string) []string {
		text = regexp.MustCompile(`_(bucket|sum|count)\b`).ReplaceAllString(text, "") // the parts of a histogram
		return regexp.MustCompile(`\bzodbrepl_[a-z_]+\b`).FindAllString(text, -1)
	}
	require.Subset(t, monitor.MetricNames(), names(all))
	require.Subset(t, names(all), monitor.MetricNames(), "one is never written")

	docs, err := os.ReadFile("../../docs/monitoring.md")
	require.NoError(t, err)
	require.Subset(t, names(string(docs)), monitor.MetricNames(), "one is not documented")
	files, err := filepath.Glob("../../scripts/monitoring/*")
	require.NoError(t, err)
	pages, err := filepath.Glob("../../docs/*.md")
	require.NoError(t, err)
	pythonModules := []string{"zodbrepl_repozo", "zodbrepl_site"}
	for _, file := range append(files, pages...) {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		require.Subset(t, append(monitor.MetricNames(), pythonModules...), names(string(text)), file)
	}
}

func TestALabelCannotBreakAFile(t *testing.T) {
	m := monitor.Metrics{}
	m.SetVerdict("a\"b\\c\n\xff", monitor.Verdict{}, time.Now())
	require.Contains(t, m.String(), "\nzodbrepl_check_level{storage=\"a\\\"b\\\\c\\\\x0a\\\\xff\"} 0\n")
}
