package restore_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/hints"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/restoretest"
)

// The old master has gone on in repositories that do not have the promotion yet. The new one has lost nothing, and a
// recovery from there would replace its commits.
func TestCheckAdvisesNoRecoveryForTheCommitsOfAStaleMaster(t *testing.T) {
	for _, in := range []string{"an increment", "a full", "a journal"} {
		t.Run(in, func(t *testing.T) {
			s := newSite(t, t.TempDir(), 1, "a", "b", "c")
			defer s.close()
			s.begin()
			stale, promoted, c := s.hosts[0], s.hosts[1], s.hosts[2]
			_, err := s.promote(promoted, s.inRepositoryOf(promoted, c))
			require.NoError(t, err)
			s.commit(stale)
			if in == "a journal" {
				for _, repo := range []backend.Dir{stale.repo, promoted.repo} {
					_, _, ok := restoretest.WriteJournal(t, stale.repo, stale.data, stale.blobs, repo)
					require.True(t, ok)
				}
			} else {
				_, err = s.backup(stale, func(o *incremental.BackupOptions) { o.Full = in == "a full" })
				require.NoError(t, err)
				_, err = s.ship(stale, promoted, 0)
				require.NoError(t, err)
			}
			s.startZEO(promoted)
			s.commit(promoted)

			own := monitor.Place{Source: promoted.repo, Local: string(promoted.repo)}
			status, err := monitor.ReadStatus(t.Context(), monitor.StatusOptions{Data: promoted.data,
				Source: own.Source, Local: own.Local, Places: []monitor.Place{own, {Source: stale.repo}}})
			require.NoError(t, err)
			v := status.Check(monitor.Limits{Age: time.Hour, Lag: time.Hour}, s.clock)
			require.Equal(t, triage.Warning, v.Level, "%v", v.Findings)
			require.Contains(t, status.Condition.Message, "is not yet recorded")
			for _, c := range status.Copies {
				if !c.Standby {
					require.Empty(t, c.Problem)
					require.EqualValues(t, 1, c.Missing, "%s lacks the commit of the new master", c.Where)
				}
			}
			_, err = s.backup(promoted)
			require.NoError(t, err, "as check has advised")
			s.requireBackedUp(promoted)
		})
	}
}

// A host that is the master again still has the hint of its live backup as a stale master, about a target that has got
// nothing since. That target may or may not have the entry at which the successor was promoted.
func TestCheckAdvisesNoRecoveryForWhatALiveBackupDeliveredInAnEarlierEpoch(t *testing.T) {
	for _, later := range []int{0, 1} {
		s := newSite(t, t.TempDir(), 1, "a", "b")
		defer s.close()
		s.begin()
		a, b := s.hosts[0], s.hosts[1]
		target, entry := backend.Dir(t.TempDir()+"/target"), s.newest(a).Head.Name
		restoretest.CopyDir(t, string(a.repo), string(target))
		for range later {
			s.cycle(a, false)
		}
		_, err := s.promote(b)
		require.NoError(t, err)
		s.commit(a)
		live := hints.ReadLive(t.Context(), b.repo)
		live.After = entry
		live.Delivered = map[string]filestorage.TID{target.String(): a.g.LastTID()}
		require.NoError(t, live.Write(t.Context(), b.repo))

		own := monitor.Place{Source: b.repo, Local: string(b.repo)}
		status, err := monitor.ReadStatus(t.Context(), monitor.StatusOptions{Data: b.data, Source: own.Source,
			Local: own.Local, Places: []monitor.Place{own, {Source: target}}})
		require.NoError(t, err)
		i := slices.IndexFunc(status.Copies, func(c monitor.Copy) bool { return c.Where == target.String() })
		assert.Empty(t, status.Copies[i].Problem, "%d later entries", later)
	}
}

func TestCheckAdvisesNoRecoveryForTheCommitsOfASecondMaster(t *testing.T) {
	s := newSite(t, t.TempDir(), 1, "a", "b", "c")
	defer s.close()
	s.begin()
	a, b, c := s.hosts[0], s.hosts[1], s.hosts[2]
	s.stopZEO(a)
	for _, h := range []*siteHost{b, c} {
		_, err := s.promote(h)
		require.NoError(t, err)
	}
	s.startZEO(b)
	s.commit(b)
	_, err := s.backup(b)
	require.NoError(t, err)
	_, err = s.ship(b, a, 0)
	require.NoError(t, err)

	own := monitor.Place{Source: a.repo, Local: string(a.repo)}
	status, err := monitor.ReadStatus(t.Context(), monitor.StatusOptions{Data: c.data, Source: own.Source,
		Local: own.Local, Places: []monitor.Place{own, {Source: b.repo}}})
	require.NoError(t, err)
	require.Equal(t, "split-brain", status.Condition.Name)
	v := status.Check(monitor.Limits{Age: time.Hour, Lag: time.Hour}, s.clock)
	require.Equal(t, triage.Critical, v.Level)
	for _, f := range v.Findings {
		require.NotContains(t, f.Next.String(), "zodbrepl recover", f.Text)
	}
}
