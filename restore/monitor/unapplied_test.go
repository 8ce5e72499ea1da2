package monitor_test

import (
	"context"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/repository"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
)

func TestAStandbyThatLacksCommitsOfALiveBackupIsLate(t *testing.T) {
	p := restoretest.Following(t)
	check := func() (monitor.Status, monitor.Verdict) {
		s := statusOf(t, p.Data, p.Shipped)
		s.LockedBy = 1 // a watch that hangs, or cannot write
		return s, s.Check(monitor.Limits{Lag: time.Minute}, time.Now())
	}
	j := p.Journal()
	j.Commit(1)
	_, err := p.Watch()
	require.NoError(t, err)
	s, v := check()
	require.Equal(t, triage.OK, v.Level)
	require.Equal(t, node.ConditionCurrent, s.Condition.Name)

	had := p.State().Applied.Position
	j.Commit(2)
	s, v = check()
	require.Equal(t, triage.Critical, v.Level)
	require.Contains(t, v.Summary, "the newest commits of a live backup are not applied for")
	require.Equal(t, node.ConditionBehind, s.Condition.Name)
	require.Equal(t, j.End().Position-had, s.PendingBytes)

	// A full disk takes no state. The repository has the reason.
	told := node.StandbyStatusOf(p.State(), "")
	told.Condition, told.Message = "failed", "no space left on device"
	require.NoError(t, repository.WriteStandbyStatus(context.Background(), p.Shipped, told))
	_, v = check()
	require.Contains(t, v.Summary+v.Findings[1].Text, "failed: no space left on device")
}

func TestACopyOfAnEmptyDataFsLacksWhatWasCommittedSince(t *testing.T) {
	dir, repo := t.TempDir(), backend.Dir(t.TempDir())
	g, err := fixtures.Create(filepath.Join(dir, "Data.fs"), fixtures.Options{NoSync: true})
	require.NoError(t, err)
	defer g.Close()
	_, err = incremental.Backup(t.Context(), incremental.BackupOptions{Data: g.Path(), Repository: repo})
	require.NoError(t, err)
	_, err = g.CommitRandom(rand.New(rand.NewPCG(1, 2)), 3, 100)
	require.NoError(t, err)
	s, err := readStatus(t, monitor.StatusOptions{Data: g.Path(),
		Places: []monitor.Place{{Source: repo, Local: string(repo)}}})
	require.NoError(t, err)
	require.EqualValues(t, 1, s.Copies[0].Missing)
	v := s.Check(monitor.Limits{Age: time.Minute}, s.LastTime.Add(time.Hour))
	require.Equal(t, triage.Critical, v.Level)
}
