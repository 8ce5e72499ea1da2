package restore_test

import (
	"context"
	"maps"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/restoretest"
)

// packAway commits and packs until Data.fs has none of the transactions that it has now.
func (s *site) packAway(h *siteHost) {
	had := s.tids(h.data)
	for slices.ContainsFunc(slices.Collect(maps.Keys(s.tids(h.data))),
		func(tid filestorage.TID) bool { return had[tid] }) {
		s.commit(h)
		s.pack(h)
	}
}

// onlyFinding returns the one finding of check on a master, which must be critical.
func (s *site) onlyFinding(h *siteHost) monitor.Finding {
	status, err := monitor.ReadStatus(context.Background(), monitor.StatusOptions{Data: h.data,
		Places: []monitor.Place{{Source: h.repo, Local: string(h.repo)}}})
	require.NoError(s.t, err)
	v := status.Check(monitor.Limits{Age: time.Hour, Lag: time.Hour}, s.clock)
	require.Equal(s.t, triage.Critical, v.Level)
	require.Len(s.t, v.Findings, 1)
	return v.Findings[0]
}

// Nothing is lost, and a recovery would replace every commit since the last backup.
func TestCheckAdvisesNoRecoveryAfterPacksThatLeaveNoSharedTransaction(t *testing.T) {
	s := newSite(t, t.TempDir(), 1, "a")
	defer s.close()
	s.begin()
	a := s.hosts[0]
	s.packAway(a)
	for range 2 {
		_, err := s.backup(a)
		require.ErrorContains(t, err, sharesNothing)
		require.NotContains(t, err.Error(), "holds another database", "that is not known")
		require.Contains(t, fault.Next(err), "which each standby follows")
		f := s.onlyFinding(a)
		require.Contains(t, f.Text, sharesNothing)
		require.Equal(t, fault.Next(err), f.Next.String())
		require.NotContains(t, f.Next.String(), "zodbrepl recover")
	}
	_, err := s.backup(a, func(o *incremental.BackupOptions) { o.Replaced = true })
	require.NoError(t, err, "as check has advised")
	s.requireBackedUp(a)
}

func TestPacksDoNotHideARollbackThatABackupHasRefused(t *testing.T) {
	s := newSite(t, t.TempDir(), 1, "a")
	defer s.close()
	s.begin()
	a := s.hosts[0]
	earlier := restoretest.Read(t, a.data)
	s.cycle(a, false)
	s.stopZEO(a)
	require.NoError(t, os.WriteFile(a.data, earlier, 0o644))
	require.NoError(t, os.RemoveAll(a.data+".index"))
	s.startZEO(a)
	_, err := s.backup(a)
	require.ErrorContains(t, err, rolledBack)

	s.packAway(a)
	_, err = s.backup(a)
	require.ErrorContains(t, err, rolledBack)
	require.Contains(t, s.onlyFinding(a).Text, rolledBack)
}
