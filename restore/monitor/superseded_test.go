package monitor_test

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/restore/monitor"
	"zodbrepl/restore/restoretest"
)

func TestAPromotionThatAnotherCopyShowsAsFinishedIsNotUnfinished(t *testing.T) {
	p := restoretest.Following(t)
	p.PromoteAnother("successor")
	p.Grow(1)
	p.Backup()
	require.Error(t, restoretest.Carry(p.Repo, p.Shipped))
	require.NoError(t, os.Remove(p.Repo.Path("log/00002-0000000000"))) // only the closed entry has arrived

	s, err := readStatus(t, monitor.StatusOptions{Data: p.G.Path(), Places: []monitor.Place{
		{Source: p.Repo, Local: string(p.Repo)}, {Source: p.Shipped, Local: string(p.Shipped)}}})
	require.NoError(t, err)
	require.Equal(t, "superseded", s.Condition.Name)
	v := s.Check(monitor.Limits{Age: time.Hour}, s.LastTime)
	require.Contains(t, v.Findings[0].Next.String(), "zodbrepl rejoin")
	for _, f := range v.Findings {
		require.NotContains(t, f.Text, "nobody is the master")
		require.NotContains(t, f.Next.String(), "zodbrepl promote")
	}
}
