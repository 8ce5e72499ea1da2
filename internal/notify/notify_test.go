package notify

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/notify/hook"
	"zodbrepl/internal/sys/clock"
)

// site is a database with its record, and a server that gets its notifications.
type site struct {
	t      *testing.T
	ctx    context.Context // its clock shows now
	now    time.Time
	config Config
	url    string
	record []byte
	reads  int

	mu     sync.Mutex
	status int // of the answers
	paths  []string
	got    []Notification
}

func newSite(t *testing.T) *site {
	s := &site{t: t, status: http.StatusOK, now: time.Date(2024, 3, 1, 10, 30, 0, 0, time.UTC)}
	s.ctx = clock.With(t.Context(), func() time.Time { return s.now })
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		var doc Notification
		if json.NewDecoder(req.Body).Decode(&doc) == nil && s.status == http.StatusOK {
			s.got = append(s.got, doc)
		}
		s.paths = append(s.paths, req.URL.Path)
		w.Header().Set("Location", "/elsewhere")
		w.WriteHeader(s.status)
	}))
	t.Cleanup(server.Close)
	s.url = server.URL + "/secret"
	s.config = Config{Operation: "backup", Webhook: s.url, PostLimit: time.Minute, PostPause: time.Nanosecond,
		Stores: []Store{{Read: func(context.Context) ([]byte, error) { s.reads++; return s.record, nil },
			Write: func(_ context.Context, b []byte) error { s.record = b; return nil }}}}
	return s
}

func (s *site) answer(status int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.status = status
}

// take returns what the server has got since the last call.
func (s *site) take() (paths []string, got []Notification) {
	s.mu.Lock()
	defer s.mu.Unlock()
	paths, got, s.paths, s.got = s.paths, s.got, nil, nil
	return paths, got
}

func (s *site) events() (events string) {
	_, got := s.take()
	for _, doc := range got {
		events += " " + doc.Event
	}
	return strings.TrimSpace(events)
}

func (s *site) notifier(stderr io.Writer) *Notifier {
	c := s.config
	c.Hooks = &hook.Runner{Data: "Data.fs"}
	n := New(s.ctx, c)
	var to slog.Handler = slog.NewTextHandler(stderr, nil)
	if c.JSONLog != nil {
		to = c.JSONLog(stderr)
	}
	c.Hooks.Log = slog.New(n.Handler(to))
	return n
}

// operation is the work of a command.
type operation func(*hook.Runner) (role string, err error)

func ends(err error) operation { return func(*hook.Runner) (string, error) { return "", err } }

func warns(target string) operation {
	return func(h *hook.Runner) (string, error) {
		h.Log.With("target", target).Warn("a standby lags", "waiting", time.Since(time.Unix(0, 0)), "at", time.Now())
		return "", nil
	}
}

func missing(path string) error { return fault.New(nil, "%s does not exist", path) }

// run runs a command, and returns its standard error.
func (s *site) run(do operation) string {
	var stderr bytes.Buffer
	n := s.notifier(&stderr)
	finish := n.Begin(s.ctx)
	role, err := do(n.Hooks)
	finish(err, role)
	n.End(s.ctx, err, &stderr, func(err error) string { return "zodbrepl: " + fault.Explain(err) + "\n" })
	return stderr.String()
}

func TestAProblemIsReportedOnceAndItsEndOnce(t *testing.T) {
	s, busy := newSite(t), ends(fault.New(fault.Busy, "locked"))
	s.config.Cron = true
	for i, step := range []struct {
		now          string
		do           operation
		events, mail string
	}{
		{"", ends(nil), "", ""},
		{"", ends(missing("/a")), "failure", "/a does not exist"},
		{"", ends(missing("/a")), "", ""},
		{"", ends(missing("/b")), "failure", "/b does not exist"},
		{"", ends(missing("/a")), "", ""},
		{"2024-03-02T10:30:00Z", ends(missing("/a")), "", "/a does not exist"},
		{"", ends(missing("/a")), "", ""},
		{"2024-03-01T10:30:00Z", ends(missing("/a")), "", "/a does not exist"}, // the clock was ahead
		{"", ends(nil), "recovery", "zodbrepl: backup of Data.fs works again\n"},
		{"", ends(nil), "", ""},
		{"", warns("1"), "warning", "target=1"},
		{"", warns("1"), "", ""},
		{"", warns("2"), "warning", "target=2"},
		{"", ends(nil), "", ""},
		{"", warns("2"), "warning", "target=2"},
		{"", busy, "", ""},
		{"2024-03-01T22:29:00Z", busy, "", ""},
		{"2024-03-01T22:31:00Z", busy, "failure",
			"for 12h1m0s, every run has found another one still running: locked"},
		{"2024-03-01T22:32:00Z", busy, "", ""},
		{"", ends(nil), "recovery", "works again"},
		{"", busy, "", ""},
	} {
		if step.now != "" {
			require.NoError(t, s.now.UnmarshalText([]byte(step.now)))
		}
		mail := s.run(step.do)
		require.Contains(t, mail, step.mail, i)
		require.Equal(t, step.mail == "", mail == "", "%d: %s", i, mail)
		require.Equal(t, step.events, s.events(), i)
	}
}

func TestOnlyCronGetsLess(t *testing.T) {
	for _, terminal := range []bool{false, true} {
		s := newSite(t)
		s.config.Cron, s.config.Terminal = terminal, terminal
		for range 2 {
			require.Contains(t, s.run(ends(missing("/a"))), "/a does not exist")
			require.Contains(t, s.run(warns("a")), "a standby lags")
		}
		_, got := s.take()
		if terminal {
			require.Empty(t, got[1].Warnings)
		} else {
			require.Regexp(t, `^msg="a standby lags" target=a waiting=\S+ at=\S+$`, got[1].Warnings[0])
		}
	}
}

func TestWithoutARecordEverythingIsReportedAgain(t *testing.T) {
	s := newSite(t)
	s.config.Cron, s.record = true, []byte(`{"cut`)
	s.config.Stores[0].Write = func(context.Context, []byte) error { return errors.New("read-only") }
	for range 2 {
		mail := s.run(ends(fault.New(fault.Busy, "locked")))
		require.Contains(t, mail, "zodbrepl: locked")
		require.Contains(t, mail, "cannot record the notifications")
		require.Contains(t, mail, "each run reports them again")
		require.Equal(t, "failure", s.events())
	}
}

func TestWhatWasNotSentIsSentByTheNextRun(t *testing.T) {
	s := newSite(t)
	s.answer(http.StatusFound)
	stderr := s.run(func(*hook.Runner) (string, error) { return "has made this node the master", nil })
	require.Contains(t, stderr, `hook="webhook backup" err="the server answers 302 Found"`)
	require.NotContains(t, stderr, "secret")
	paths, _ := s.take()
	require.Equal(t, []string{"/secret", "/secret"}, paths, "two attempts, and no redirection")
	s.run(ends(missing("/a")))
	s.answer(http.StatusOK)
	for _, want := range []string{"role failure", ""} {
		s.run(ends(missing("/a")))
		require.Equal(t, want, s.events())
	}
}

func TestADeadMansSwitchGetsTheStartAndTheExitCode(t *testing.T) {
	s := newSite(t)
	s.config.Webhook, s.config.Ping = "", s.url
	s.run(ends(nil))
	s.run(ends(fault.New(fault.Gap, "gap")))
	s.config.NoStart = true
	s.run(ends(fault.New(fault.Busy, "locked")))
	s.run(ends(nil))
	paths, _ := s.take()
	require.Equal(t, []string{"/secret/start", "/secret", "/secret/start", "/secret/6", "/secret"}, paths)
}

func TestALookoutPingsAtATickThatIsAMomentEarly(t *testing.T) {
	s := newSite(t)
	s.config.Ping = s.url
	out := s.notifier(io.Discard).Lookout()
	for _, ago := range []time.Duration{LookEvery - time.Millisecond, LookEvery / 2} {
		out.pinged = time.Now().Add(-ago)
		out.Ping(s.ctx, nil, "ok")
	}
	paths, _ := s.take()
	require.Len(t, paths, 1)
}

func TestAnnouncedProblemsAreReportedOnceAndSoIsTheirEnd(t *testing.T) {
	s := newSite(t)
	problem := func(text string, isWarning bool) Problem {
		return Problem{ID: fault.IdentityOf(missing(text)), Text: text, Next: "mend " + text, IsWarning: isWarning}
	}
	full, lag, disk := problem("/full", false), problem("/lag", false), problem("/disk", true)
	for i, step := range []struct {
		problems []Problem
		event    string
	}{{nil, ""}, {[]Problem{disk}, "warning"}, {[]Problem{disk}, ""}, {[]Problem{full, disk}, "failure"},
		{[]Problem{full, lag, disk}, "failure"}, {[]Problem{lag, disk}, ""}, {[]Problem{disk}, "recovery"},
		{[]Problem{disk}, ""}, {nil, "recovery"}, {nil, ""}} {
		s.notifier(io.Discard).Announce(s.ctx, "check", step.problems)
		require.Equal(t, step.event, s.events(), i)
	}
}

func TestALookoutReadsTheRecordOnlyAfterAChange(t *testing.T) {
	s := newSite(t)
	s.config.Ping = s.url
	out := s.notifier(io.Discard).Lookout()
	for range 2 {
		out.Ping(s.ctx, missing("/a"), "failing")
	}
	paths, _ := s.take()
	require.Equal(t, []string{"/secret/fail"}, paths)
	for _, step := range []struct {
		err   error
		event string
	}{{nil, ""}, {missing("/a"), "failure"}, {missing("/b"), "failure"}, {nil, "recovery"}} {
		out.ReportChange(s.ctx, step.err)
		require.Equal(t, step.event, s.events())
		reads := s.reads
		out.ReportChange(s.ctx, step.err)
		require.Equal(t, reads, s.reads)
	}
}

// The hashes are those that release 10db72c records for these messages.
func TestAProblemThatTheReleaseRecordedCountsAsReported(t *testing.T) {
	before := ends(fault.New(nil, "the command before backup failed: false").Because(errors.New("exit status 1")).
		Keeping("nothing was done").Remedy("make that command succeed, then run zodbrepl backup again"))
	after := func(h *hook.Runner) (string, error) {
		h.Log.Warn("a hook has failed", "hook", "after backup", "command", "exit 7", "output", "", "err",
			errors.New("exit status 7"))
		return "", nil
	}
	inJSON := func(w io.Writer) slog.Handler { return slog.NewJSONHandler(w, nil) }
	for _, c := range []struct {
		do                    operation
		log                   func(io.Writer) slog.Handler
		cron, webhook, ending string
	}{
		{before, nil, "error 7a53bd76eadfbbde", "error 8b97abddce884db7", "recovery"},
		{after, nil, "warning 2f0e1b9d9e70af12", "warning 88f9035779b3077c", ""},
		{after, inJSON, "warning d01e69e700d8a5d3", "warning f077c658e9e2b7a8", ""},
	} {
		s := newSite(t)
		s.config.Cron, s.config.JSONLog = true, c.log
		s.record = []byte(`{"cron backup ` + c.cron + `": "2024-03-01T10:00:00Z", "webhook backup ` + c.webhook +
			`": "2024-03-01T10:00:00Z"}`)
		require.Empty(t, s.run(c.do), c.cron)
		require.Empty(t, s.events(), c.webhook)
		require.Regexp(t, `^{(\n  "\w+ backup \w+ [0-9a-f]{16}": "2024-03-01T10:00:00Z",?){2}\n}\n$`, string(s.record))
		require.NotContains(t, string(s.record), c.cron)
		require.NotContains(t, string(s.record), c.webhook)
		s.run(ends(nil))
		require.Equal(t, c.ending, s.events())
	}
}
