package standby_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// inotify reports nothing of what another host writes into a mount. A watch looks once a second then, finds that the
// journal is longer, and from there on looks in each LiveInterval.
func TestAJournalWithoutEventsIsCheckedInEachLiveInterval(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		const liveInterval = 20 * time.Millisecond
		p := restoretest.Following(t)
		j := p.Journal()
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() {
			ended <- standby.PollAndPause(ctx, standby.WatchOptions{Source: p.Shipped, Data: p.Data,
				Interval: time.Hour, LiveInterval: liveInterval})
		}()
		appliedAfter := func(d time.Duration) bool {
			time.Sleep(d)
			synctest.Wait()
			return p.State().Applied.Boundary.Boundary == j.End()
		}
		synctest.Wait()
		j.Commit(1)
		require.False(t, appliedAfter(time.Second-liveInterval), "it still relies on events")
		require.True(t, appliedAfter(2*liveInterval))
		for range 3 {
			j.Commit(1)
			require.True(t, appliedAfter(liveInterval))
		}
		cancel()
		require.ErrorIs(t, <-ended, context.Canceled)
	})
}

// The same with a whole watch and the real inotify.
func TestAJournalIsFollowedWithoutEvents(t *testing.T) {
	testkit.Long(t, "it measures real time")
	p := restoretest.Following(t)
	j := p.Journal()
	silent := t.TempDir()
	p.Start(func(o *standby.WatchOptions) {
		o.Hint, o.Interval, o.LiveInterval = silent, time.Hour, 20*time.Millisecond
	})
	there := func(st node.State) bool { return st.Applied.Boundary.Boundary == j.End() }
	j.Commit(1)
	p.Until("the first poll", there)
	took := time.Hour
	for try := 0; try < 50 && took > 500*time.Millisecond; try++ { // a busy machine takes longer
		j.Commit(1)
		begun := time.Now()
		p.Until("the commit is there", there)
		took = time.Since(begun)
	}
	require.Less(t, took, 500*time.Millisecond)
}
