package notify

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestARunThatSucceedsIsNoRecoveryWhileAFindingStands(t *testing.T) {
	s := newSite(t)
	var finding error
	s.config.Finding = func(context.Context) error { return finding }
	for i, step := range []struct {
		err, finding error
		events       string
	}{
		{missing("/a"), missing("/found"), "failure"},
		{nil, missing("/found"), "failure"},
		{nil, missing("/found"), ""},
		{missing("/a"), missing("/found"), "failure"}, // a second outage
		{nil, nil, "recovery"},
		{nil, nil, ""},
	} {
		finding = step.finding
		stderr := s.run(ends(step.err))
		require.Equal(t, step.events, s.events(), i)
		if step.err == nil && finding != nil {
			require.Contains(t, stderr, "a finding is not cleared")
		}
	}

	s.config.Webhook, s.config.Ping, finding = "", s.url, missing("/found")
	s.run(ends(nil))
	s.notifier(io.Discard).Lookout().Ping(s.ctx, nil, "ok")
	paths, _ := s.take()
	require.Equal(t, []string{"/secret/start", "/secret/fail", "/secret/fail"}, paths)
}

func TestTheStatus200IsNoProofThatAServerHasAcceptedANotification(t *testing.T) {
	for body, accepted := range map[string]bool{"": true, "OK": true, "ok": true, `{"ok": true}`: true, `[1]`: true,
		"OK (not found)": false, "OK (rate limited)\n": false, `{"ok":false}`: false, `{"success": false}`: false} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, body)
		}))
		defer server.Close()
		s := newSite(t)
		s.config.Webhook, s.config.Ping = "", server.URL
		require.Equal(t, accepted, s.run(ends(nil)) == "", body)
	}
}

func TestAChatShowsForeignTextAsText(t *testing.T) {
	s := newSite(t)
	s.run(ends(missing("<!channel> & <@U1> @all (@here) [x](http://y) sftp://zope@bms2/x")))
	_, got := s.take()
	require.Contains(t, got[0].Text, "&lt;!channel&gt; &amp; &lt;@\u200bU1&gt; @\u200ball (@\u200bhere) "+
		"[x]\u200b(http://y) sftp://zope@bms2/x")
	require.Contains(t, got[0].Problem, "<!channel> & <@U1>", "a program gets the text as it is")
}

func TestTheLevelOfTheLogDoesNotSilenceAWarning(t *testing.T) {
	s := newSite(t)
	n := s.notifier(io.Discard)
	finish := n.Begin(s.ctx)
	log := slog.New(n.Handler(slog.NewTextHandler(failing{t}, &slog.HandlerOptions{Level: slog.LevelError})))
	log.Warn("a standby lags")
	finish(nil, "")
	require.Equal(t, "warning", s.events())
}

type failing struct{ t *testing.T }

func (f failing) Write(b []byte) (int, error) {
	f.t.Errorf("the log has got %q", b)
	return len(b), nil
}
