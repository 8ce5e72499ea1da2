package restore_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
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
			require.Equal(t, monitor.Warning, v.Level, "%v", v.Findings)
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
	require.Equal(t, monitor.Critical, v.Level)
	for _, f := range v.Findings {
		require.NotContains(t, f.Next, "zodbrepl recover", f.Text)
	}
}
