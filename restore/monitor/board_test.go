package monitor_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/finding/triage"
	"zodbrepl/restore/monitor"
)

// What is not read any more proves nothing, but a known problem stays one.
func TestAnOldStatusIsUnknown(t *testing.T) {
	now := time.Now()
	b := &monitor.Board{MaxAge: time.Minute}
	set := func(storage string, level triage.Level, age time.Duration) {
		b.Set(monitor.Site{Storage: storage, Read: now.Add(-age),
			Verdict: monitor.Verdict{Level: level, Summary: "as read"}, Status: &monitor.Status{}})
	}
	set("fresh", triage.OK, time.Minute)
	set("old", triage.OK, 61*time.Second)
	require.Equal(t, triage.Unknown, b.Sites(now).Level)
	set("bad", triage.Critical, time.Hour)
	b.Set(monitor.Site{Storage: "unread"})
	all := b.Sites(now)
	require.Equal(t, triage.Critical, all.Level)
	require.Equal(t, "fresh OK - as read\nold UNKNOWN - the status could not be refreshed for 1m1s\n"+
		"bad CRITICAL - as read\nunread UNKNOWN - the status is being read for the first time", all.String())
	require.Equal(t, "the status could not be refreshed for 1h0m0s", all.Databases[2].Findings[0].Text)
	require.NotNil(t, all.Databases[2].Status, "the last known one is shown")
	set("old", triage.OK, 0)
	require.Equal(t, triage.OK, b.Sites(now).Databases[1].Level)
}
