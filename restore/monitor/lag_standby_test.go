package monitor_test

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/restore/monitor"
	"zodbrepl/restore/restoretest"
)

func TestTheLagOfAStandbyDoesNotFallWhileItAppliesNothing(t *testing.T) {
	for name, next := range map[string]func(*testing.T, *restoretest.Pair){
		"a delta":       func(_ *testing.T, p *restoretest.Pair) { p.Step(1) },
		"a full backup": func(_ *testing.T, p *restoretest.Pair) { p.Step(1, restoretest.AsFull) },
		"a pack": func(t *testing.T, p *restoretest.Pair) {
			p.Step(0)
			packAll(t, p)
			p.Step(0)
		},
	} {
		for _, applied := range []int{0, 2} { // commits of the journal
			t.Run(name, func(t *testing.T) {
				p := restoretest.Following(t)
				j := p.Journal()
				j.Commit(applied)
				_, err := p.Watch()
				require.NoError(t, err)
				for range 2 {
					p.Forward(time.Hour)
					j.Commit(1)
				}
				since := statusOf(t, p.Data, p.Shipped).BehindSince
				require.WithinDuration(t, p.Now().Add(-time.Hour), since, time.Minute)

				for range 2 {
					p.Forward(time.Hour)
					next(t, p)
					require.Equal(t, since, statusOf(t, p.Data, p.Shipped).BehindSince)
					master, _ := checkMaster(t, p, 0)
					require.WithinDuration(t, since, master.Copies[2].Since, 0, "the master agrees")
				}
			})
		}
	}
}

func TestALagThatIsNotKnownIsNotZero(t *testing.T) {
	p := restoretest.Following(t)
	p.Step(1)
	require.NoError(t, os.Rename(string(p.Shipped), p.Dir+"/away"))
	require.Empty(t, statusOf(t, p.Data, p.Shipped).Check(monitor.Limits{Lag: time.Minute}, p.Now()).Measures)
}

func TestThePageOfAWatchCountsFromTheFirstEntryThatWaits(t *testing.T) {
	h, began := &monitor.Health{}, time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	for number := range int64(3) {
		entry := entryAt(number + 1)
		entry.Created = began.Add(time.Duration(number) * time.Hour)
		h.Listed(entry)
		require.Equal(t, began, h.BehindSince())
	}
}
