package restore_test

import (
	"context"
	"errors"
	"fmt"
	"html"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/hints"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
	"zodbrepl/transport"
)

// The reports of a Data.fs that has lost a backed-up transaction, and of one from which packs have removed them all.
const (
	rolledBack    = "was replaced or rolled back"
	sharesNothing = "shares no transaction"
)

// requireFaces: status, check, the metrics and the page tell the same of a host, and what the site knows of it.
func (s *site) requireFaces(h *siteHost) {
	own := monitor.Place{Source: h.repo, Local: string(h.repo)}
	o := monitor.StatusOptions{Data: h.data, Source: s.source(h), Places: []monitor.Place{own}}
	o.Local = transport.LocalDir(o.Source.String())
	for _, line := range s.lines(h) {
		o.Places = append(o.Places, monitor.Place{Source: s.open(line)})
	}
	if s.shared != nil && s.mayWrite(h) {
		o.Source = o.Places[1].Source // with writer.key
	}
	status, err := monitor.ReadStatus(context.Background(), o)
	if _, missing := os.Stat(h.data); missing != nil && err != nil {
		return // it has neither a Data.fs nor a state
	}
	require.NoError(s.t, err, h.name)
	now := s.clock.Add(h.skew)
	v := status.Check(monitor.Limits{Age: time.Hour, Lag: time.Hour}, now)
	m := monitor.Metrics{}
	m.SetVerdict(h.name, v, now)
	m.SetStatus(h.name, status, v)

	st := s.state(h)
	isStandby := st.Role == node.Standby
	require.Equal(s.t, isStandby, status.Role == string(node.Standby))
	if st.Epoch() > 0 {
		require.Equal(s.t, st.Epoch(), status.Epoch)
	} else { // a master that never was a standby: its log has the epoch, once it has one
		require.LessOrEqual(s.t, status.Epoch, 1)
	}
	s.requireVerdict(h, status, v)
	s.requirePage(monitor.Site{Storage: h.name, Read: now, Verdict: v, Status: &status}, now)
	metrics := samples(s.t, m.String())
	of := func(name string, labels ...string) (value float64) {
		key := name + `{storage="` + h.name + `"`
		for i := 0; i < len(labels); i += 2 {
			key += "," + labels[i] + `="` + labels[i+1] + `"`
		}
		require.Contains(s.t, metrics, key+"}")
		return metrics[key+"}"]
	}
	require.Equal(s.t, isStandby, of("zodbrepl_master") == 0)
	require.EqualValues(s.t, v.Level, of("zodbrepl_check_level"))
	if st.Epoch() > 0 {
		require.EqualValues(s.t, st.Epoch(), of("zodbrepl_epoch"))
	}
	if status.Condition.Name != "" {
		of("zodbrepl_condition_info", "condition", status.Condition.Name)
	}
	s.requireRuns(h, status, of)
	for i, c := range status.Copies {
		if i == 0 && c.LastTID != 0 && (!isStandby || o.Local != "") {
			require.Positive(s.t, *c.Size)
			require.EqualValues(s.t, *c.Size, of("zodbrepl_copy_size_bytes", "copy", c.Where))
		}
	}
	for _, lag := range v.Measures {
		if isStandby {
			require.Equal(s.t, lag.Seconds, of("zodbrepl_lag_seconds"))
		} else {
			require.Equal(s.t, lag.Seconds, of("zodbrepl_copy_lag_seconds", "copy", lag.Label))
		}
	}
}

// requireRuns: the status and the metrics have the last run of each operation that the site knows of, with its
// duration, and the number of those that had something to do.
func (s *site) requireRuns(h *siteHost, status monitor.Status, of func(name string, labels ...string) float64) {
	for _, r := range status.Runs {
		label := []string{"operation", string(r.Operation)}
		require.EqualValues(s.t, r.Began.Unix(), of("zodbrepl_success_timestamp_seconds", label...))
		if r.Seconds > 0 {
			require.Equal(s.t, r.Seconds, of("zodbrepl_success_duration_seconds", label...))
		}
	}
	if status.Role == string(node.Standby) || len(status.Copies) == 0 || status.Copies[0].Unknown {
		return
	}
	for operation, known := range h.runs {
		run := status.Run(operation)
		if !known.after.IsZero() {
			require.False(s.t, run.Began.Before(known.after) || run.Began.After(known.before),
				"%s: the %s of %s was %s", h.name, operation, known.after, run.Began)
		}
		if known.news > 0 {
			require.EqualValues(s.t, known.news, of("zodbrepl_run_seconds_count", "operation", string(operation)))
		}
	}
}

// requireVerdict: the level is that of the gravest problem, each problem of the status is one of the check with a
// remedy, and a host that may not go on as it is has one.
func (s *site) requireVerdict(h *siteHost, status monitor.Status, v monitor.Verdict) {
	var levels []triage.Level
	var all strings.Builder
	for _, f := range v.Findings {
		require.NotEmpty(s.t, f.Next.String(), "%s: %s", h.name, f.Text)
		require.NotContains(s.t, f.Text, rolledBack, "nothing does that to %s", h.name)
		levels = append(levels, f.Level)
		all.WriteString(f.Text + "\n")
	}
	require.Equal(s.t, triage.Worst(levels...), v.Level)
	// Only the first backup after a handover has the time of any lag: then the own repository must be reported too.
	overdue := all.String()
	if p := status.Promotion; p != nil && p.Handover {
		late := status.Check(monitor.Limits{Age: time.Hour, Lag: time.Hour}, p.Time.Add(time.Hour+time.Minute))
		for _, f := range late.Findings {
			overdue += f.Text + "\n"
		}
	}
	for i, c := range status.Copies {
		if i == 0 && c.Problem != "" && strings.Contains(overdue, c.Where+" has had no backup of the new master") {
			continue
		}
		shown := c.Problem
		for _, target := range status.Copies { // one finding for a target and the standbys whose statuses it has
			if c.Standby && c.Unknown && target.Problem != "" && strings.HasSuffix(c.Problem, "from "+target.Where) {
				shown = target.Problem
			}
		}
		was := s.state(h).Condition
		if was.Name == node.ConditionSuperseded && was.Message == status.Condition.Message &&
			strings.Contains(shown, "no longer the master") {
			shown = was.Message // one finding, in the words of the promotion that was refused
		}
		require.Contains(s.t, all.String(), shown)
		if i == 0 && c.Problem == "" && c.Missing == 0 {
			s.requireBackedUp(h)
		}
	}
	if status.Condition.Next != "" && status.Condition.Name != node.ConditionBehind { // that is a matter of its age
		reported, message := all.String(), status.Condition.Message
		if len(status.Copies) > 0 && strings.Contains(message, "not yet recorded in "+status.Copies[0].Where) {
			reported = overdue
		}
		require.Contains(s.t, reported, message)
	}
	own, log := max(s.state(h).Epoch(), 1), s.newest(s.followed(h)).Head.Epoch
	if h.own != nil && log > own && !s.cutOff(h) {
		require.Equal(s.t, triage.Critical, v.Level, "another host has replaced %s, in epoch %d", h.name, log)
	}
}

// requirePage: the page shows the role, the epoch, the level, each problem with its remedy, and the last backup if
// there is nothing else to tell.
func (s *site) requirePage(of monitor.Site, now time.Time) {
	b, err := monitor.Page("host", monitor.Sites{Level: of.Level, Databases: []monitor.Site{of}}, now)
	require.NoError(s.t, err)
	page := html.UnescapeString(string(b))
	shown := []string{`<header class="` + of.Level.String() + `">`}
	if of.Status.Epoch > 0 {
		shown = append(shown, fmt.Sprintf("epoch %d<", of.Status.Epoch))
	}
	inZone := func(t time.Time) string { return t.UTC().Format(time.DateTime) + " UTC" } // as all times of the page
	for _, f := range of.Findings {
		shown = append(shown, fault.ReplaceTimes(f.Text, inZone))
		for _, step := range strings.Split(fault.ReplaceTimes(f.Next.String(), inZone), "\n") {
			shown = append(shown, `<p class="next">`+step+"</p>")
		}
	}
	isMaster := of.Status.Role != string(node.Standby) && len(of.Status.Copies) > 0
	hasAll := isMaster && of.Status.Copies[0].LastTID != 0 && of.Status.Copies[0].Missing == 0 &&
		!strings.Contains(of.Status.Copies[0].Problem, sharesNothing)
	if hasAll && !of.Status.Copies[0].Unknown && !of.Status.Run(hints.Backups).Began.IsZero() {
		shown = append(shown, "<dd>everything</dd><dd>last run ")
	}
	for _, text := range shown {
		require.True(s.t, strings.Contains(page, text), "the page of %s lacks %q: %v", of.Storage, text, of.Findings)
	}
	wrong := "Standby"
	if of.Status.Role == string(node.Standby) {
		wrong = "Master" // but it may be a "Former master"
	}
	require.False(s.t, strings.Contains(page, `<p class="role">`+wrong))
}

// requireBackedUp: all that the server of a host has committed, and that its Data.fs has, is in its repository.
func (s *site) requireBackedUp(h *siteHost) {
	at := h
	if s.state(h).Role == node.Standby {
		at = s.followed(h)
	}
	there, stored := s.tids(h.data), s.stored(at)
	for tid := range s.journaled(at, "") {
		stored[tid] = true
	}
	for tid := range h.acked {
		require.True(s.t, stored[tid] || !there[tid], "the repository of %s lacks transaction %s, and check says OK",
			h.name, tid)
	}
}

// samples returns the values in a text of metrics.
func samples(t require.TestingT, text string) map[string]float64 {
	all := map[string]float64{}
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		i := strings.LastIndex(line, " ")
		value, err := strconv.ParseFloat(strings.TrimSpace(line[i+1:]), 64)
		require.NoError(t, err, line)
		all[line[:i]] = value
	}
	return all
}

// requireHealth: the health of a watch that has just ended is what status reads from the disk.
func (s *site) requireHealth(h *siteHost, health *monitor.Health, err error) {
	r := health.Report()
	if r.Condition.Name == "" || errors.Is(err, fault.Refused) || s.state(h).Role != node.Standby || s.cutOff(h) {
		return // it has not followed, or will not again
	}
	status, err := monitor.ReadStatus(context.Background(), monitor.StatusOptions{Data: h.data, Source: s.source(h)})
	require.NoError(s.t, err)
	require.Equal(s.t, status.Epoch, r.Epoch)
	require.Equal(s.t, status.Boundary, r.Boundary)
	require.Equal(s.t, status.Condition.Name, r.Condition.Name)
}
