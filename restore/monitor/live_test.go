package monitor_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/monitor"
)

func TestALiveBackupIsInTroubleWhenCommitsDoNotArriveForTooLong(t *testing.T) {
	for name, c := range map[string]struct {
		do   func(l *monitor.Live)
		now  triage.Level // at once
		late triage.Level // after MaxLag
	}{
		"all is well": {func(*monitor.Live) {}, triage.OK, triage.OK},
		"a target is away": {func(l *monitor.Live) { l.Arrives("target", errors.New("away")) }, triage.Warning,
			triage.Critical},
		"a target is back": {func(l *monitor.Live) {
			l.Arrives("target", errors.New("away"))
			l.Arrives("target", nil)
		}, triage.OK, triage.OK},
		"a target hangs": {func(l *monitor.Live) { l.Read(time.Now()) }, triage.OK, triage.Critical},
		"a commit came during a delivery": {func(l *monitor.Live) {
			first := time.Now()
			l.Read(first)
			time.Sleep(time.Millisecond)
			l.Read(time.Now())
			l.Delivered("target", first)
		}, triage.OK, triage.Critical},
		"everything is delivered": {func(l *monitor.Live) {
			l.Read(time.Now())
			l.Delivered("target", time.Now())
		}, triage.OK, triage.OK},
		"the backup fails": {func(l *monitor.Live) { l.BackedUp(errors.New("full")) }, triage.Warning,
			triage.Critical},
		"a prune is at work": {func(l *monitor.Live) { l.BackedUp(fault.Busy) }, triage.OK, triage.OK},
		"a handover":         {func(l *monitor.Live) { l.Paused(true) }, triage.Warning, triage.Critical},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := &monitor.Live{MaxLag: time.Minute, Places: 1}
				_, isOver := l.Trouble()
				require.False(t, isOver, "it is not known yet")
				l.Arrives("target", nil)
				c.do(l)
				for _, want := range []triage.Level{c.now, c.late} {
					level := triage.OK
					for _, f := range l.Findings() {
						level = triage.Worst(level, f.Level)
					}
					require.Equal(t, want, level)
					trouble, isOver := l.Trouble()
					require.Equal(t, want == triage.Critical, trouble != nil)
					require.Equal(t, want == triage.OK, isOver)
					time.Sleep(2 * time.Minute)
				}
			})
		})
	}
}

func TestALiveBackupThatDoesNothingHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &monitor.Live{}
		l.Moved()
		moved := time.Now()
		time.Sleep(9 * time.Minute)
		require.Empty(t, l.Findings())
		l.Arrives("target", nil) // the sending continues
		time.Sleep(2 * time.Minute)
		require.Equal(t, moved, l.MovedAt())
		require.Contains(t, l.String(), "CRITICAL: the live backup has made no progress for 11m0s")
	})
}

// systemd takes each line of a status for an order.
func TestTheStatusOfALiveBackupIsOneLine(t *testing.T) {
	l := &monitor.Live{MaxLag: time.Hour, Places: 1}
	l.Moved()
	l.Arrives("target", errors.New("the server says\nMAINPID=1"))
	require.Contains(t, l.String(), `the server says\x0aMAINPID=1`)
}

func TestTheCommandsOfALiveBackupAreCompletedWhileItGoesOn(t *testing.T) {
	l := &monitor.Live{}
	l.Complete = func(c fault.Command) fault.Command {
		l.Moved()
		return c.With("--storage", "main")
	}
	l.Paused(true)
	require.Contains(t, l.Findings()[0].Next.String(), "zodbrepl handover --cancel --storage main")
}
