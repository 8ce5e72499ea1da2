package restore_test

import (
	"context"
	"maps"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore"
	"zodbrepl/restore/diff"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
	"zodbrepl/restore/rejoin"
	"zodbrepl/restore/standby"
)

// What random histories of a site have found.

func TestAStandbyThatHasAppliedIncrementsOfAStaleMasterIsToldOfTheNewOne(t *testing.T) {
	for _, c := range []struct {
		name  string
		ahead time.Duration // the stale master's clock
	}{
		{"the clock of the stale master was ahead", 2 * time.Hour},
		{"both used the same stamp", 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSite(t, t.TempDir(), 1, "a", "b", "c")
			defer s.close()
			s.begin()
			a, b, next := s.hosts[0], s.hosts[1], s.hosts[2]
			_, err := s.promote(next)
			require.NoError(t, err)
			at := func(when time.Time) func(*incremental.BackupOptions) {
				return func(o *incremental.BackupOptions) { o.Now = func() time.Time { return when } }
			}
			now := s.clock.Add(time.Minute)
			s.commit(a)
			_, err = s.backup(a, at(now.Add(c.ahead)))
			require.NoError(t, err)
			_, err = s.ship(a, b, 0)
			require.NoError(t, err)
			_, err = s.watch(b)
			require.NoError(t, err, "it cannot know better yet")

			s.startZEO(next)
			s.commit(next)
			_, err = s.backup(next, at(now))
			require.NoError(t, err)
			_, err = s.ship(next, b, 0)
			require.NoError(t, err)
			_, err = s.watch(b)
			require.ErrorIs(t, err, fault.Diverged)
			require.Contains(t, fault.Next(err), "zodbrepl rejoin")

			_, err = s.rejoin(b)
			require.NoError(t, err)
			_, err = s.watch(b)
			require.NoError(t, err)
			s.requireSameFile(next, b)
			s.requirePromises()
		})
	}
}

// The log knows the new master, and the new master not yet. Then its server is started.
func TestAPromotionThatDiedInItsLastStepIsCompletedAlsoAfterCommits(t *testing.T) {
	for _, with := range []string{"promote", "watch"} {
		t.Run(with, func(t *testing.T) {
			s := newSite(t, t.TempDir(), 1, "a", "b", "c")
			defer s.close()
			s.begin()
			b := s.hosts[1]
			require.True(t, dies("begun", 1, func(ctx context.Context) { _, _ = s.promoteIn(ctx, b) }))
			require.Equal(t, node.Standby, s.state(b).Role)
			s.mistake(b)
			last := s.tids(b.data)

			var err error
			if with == "promote" {
				_, err = s.promote(b)
			} else {
				_, err = s.watch(b)
			}
			require.NoError(t, err)
			require.Equal(t, node.Promoted, s.state(b).Role)
			require.Equal(t, last, s.tids(b.data), "nothing that was committed is lost")
			_, err = s.backup(b)
			require.NoError(t, err)
			b.touched = false
			s.settle()
		})
	}
}

// The promotion of a former master is a part of the new history, and has no data. A log may lack what is before it.
func TestAFormerMasterThatRejoinsKeepsItsPromotion(t *testing.T) {
	s := newSite(t, t.TempDir(), 1, "a", "b", "c")
	defer s.close()
	s.begin()
	b, c := s.hosts[1], s.hosts[2]
	_, err := s.promote(b)
	require.NoError(t, err)
	own := s.state(b).Applied.Entry
	_, err = s.ship(b, c, 0)
	require.NoError(t, err)
	_, err = s.watch(c)
	require.NoError(t, err)
	_, err = s.promote(c)
	require.NoError(t, err)
	_, err = s.ship(c, b, 0)
	require.NoError(t, err)
	_, err = s.rejoin(b)
	require.NoError(t, err)
	require.Equal(t, own, s.state(b).Applied.Entry)
	_, err = s.watch(b)
	require.NoError(t, err)
	s.requirePromises()
}

// The standby has stale increments of epoch 2, whose promotion is a part of the new history.
func TestAStandbyThatRejoinsKeepsThePromotionThatItHad(t *testing.T) {
	s := newSite(t, t.TempDir(), 1, "a", "b", "c")
	defer s.close()
	s.begin()
	a, b, c := s.hosts[0], s.hosts[1], s.hosts[2]
	follow := func(from, to *siteHost) {
		t.Helper()
		_, err := s.ship(from, to, 0)
		require.NoError(t, err)
		_, err = s.watch(to)
		require.NoError(t, err)
	}
	s.stopZEO(a)
	_, err := s.promote(b)
	require.NoError(t, err)
	_, err = s.ship(b, a, 0)
	require.NoError(t, err)
	_, err = s.rejoin(a)
	require.NoError(t, err)
	follow(b, a)
	promotion := s.state(a).Applied.Entry
	require.Equal(t, 2, promotion.Epoch)
	s.startZEO(b)
	s.commit(b)
	_, err = s.backup(b)
	require.NoError(t, err)
	follow(b, c)
	_, err = s.promote(a)
	require.NoError(t, err)
	_, err = s.ship(a, c, 0)
	require.NoError(t, err)
	_, err = s.rejoin(c)
	require.NoError(t, err)
	require.Equal(t, promotion, s.state(c).Applied.Entry)
	follow(a, c)
	s.requirePromises()
}

func TestAStandbyOfOneOfTwoMastersRefusesTheOther(t *testing.T) {
	s := newSite(t, t.TempDir(), 1, "a", "b", "c")
	defer s.close()
	s.begin()
	a, b, c := s.hosts[0], s.hosts[1], s.hosts[2]
	s.stopZEO(a)
	b.skew = 2 * time.Hour
	for _, h := range []*siteHost{b, c} { // neither knows of the other
		_, err := s.promote(h)
		require.NoError(t, err)
		s.startZEO(h)
		s.commit(h)
		_, err = s.backup(h)
		require.NoError(t, err)
	}
	_, err := s.ship(b, a, 0)
	require.NoError(t, err)
	_, err = s.rejoin(a)
	require.NoError(t, err)
	_, err = s.watch(a)
	require.NoError(t, err)
	s.requireSameFile(b, a)

	from := func(o *standby.WatchOptions) { o.Source = c.repo }
	_, err = s.watch(a, from)
	require.ErrorIs(t, err, fault.Diverged)
	require.Contains(t, fault.Next(err), "--yield-promotion")
	_, err = s.rejoin(a, func(o *rejoin.Options) { o.Source, o.YieldPromotion = c.repo, true })
	require.NoError(t, err)
	_, err = s.watch(a, from)
	require.NoError(t, err)
	s.requireSameFile(c, a)
	s.requirePromises()
}

// The master does not learn the outcome of its offer, the promotion of the successor dies, and a server is started
// there by mistake. Only the old master can be the master then, unless the promotion was recorded in the log.
func TestAnOfferThatIsOvertakenByAPromotionThatDiesLeavesAWayToAMaster(t *testing.T) {
	for name, how := range map[string]handing{
		"the answer is lost":       {cut: "answer"},
		"the offer is not shipped": {point: "offered"},
	} {
		all := []string{"entry kept", "promoting", "closed", "begun"}
		for _, point := range testkit.Size(all[:1], all) {
			t.Run(name+", and the promotion dies at "+point, func(t *testing.T) {
				s := newSite(t, t.TempDir(), 1, "a", "b", "c")
				defer s.close()
				s.begin()
				a, b := s.hosts[0], s.hosts[1]
				s.tryHandOver(a, b, how)
				require.Equal(t, history.Offered, s.newest(a).Kind)
				s.tryPromote(b, point)
				require.True(t, s.mistake(b))
				_, err := s.promote(a)
				require.ErrorContains(t, err, "a handover is pending")
				s.excuse(b)
				s.settle()
				s.requireAll()
			})
		}
	}
}

// A refused promotion records its refusal, in other words than those of the status.
func TestTheCheckOfAReplacedMasterReportsItsSuccessorAfterARefusedPromotion(t *testing.T) {
	s := newSite(t, t.TempDir(), 1, "a", "b", "c")
	defer s.close()
	s.begin()
	b, c := s.hosts[1], s.hosts[2]
	for _, pair := range [][2]*siteHost{{b, c}, {c, b}} {
		s.tryWatch(pair[0])
		s.tryPromote(pair[0], "")
		s.tryShip(pair[0], pair[1], 0)
	}
	_, err := s.promote(b)
	require.ErrorContains(t, err, "promoted (epoch 3 in")
	s.requireAll()
}

// The newest increment records the file of the old master, whose server runs on the same machine.
func TestAPromotedHostDoesNotBackUpTheOpenFileOfTheOldMaster(t *testing.T) {
	s := newSite(t, t.TempDir(), 1, "a", "b", "c")
	defer s.close()
	s.begin()
	a, b := s.hosts[0], s.hosts[1]
	_, err := s.promote(b)
	require.NoError(t, err)
	s.commit(a)
	res, err := node.Backup(t.Context(), incremental.BackupOptions{Data: b.data, Repository: b.repo, Now: s.now(b),
		Blobs: incremental.BlobOptions{Directory: b.blobs}})
	require.NoError(t, err)
	require.NoError(t, res.Damage)
	require.Equal(t, "none", res.Action)
	status, err := monitor.ReadStatus(t.Context(), monitor.StatusOptions{Data: b.data,
		Places: []monitor.Place{{Source: b.repo, Local: string(b.repo)}}})
	require.NoError(t, err)
	require.Empty(t, status.Condition.Next, status.Condition.Message)
}

func TestARepositoryThatWasClosedBeforeTheLastIncrementReportsItsGapUntilTheNextFullBackup(t *testing.T) {
	for _, withIncrement := range []bool{true, false} { // of the new master; without one, only its promotion tells
		s := newSite(t, t.TempDir(), 1, "a", "b", "c")
		defer s.close()
		s.begin()
		a, b, c := s.hosts[0], s.hosts[1], s.hosts[2]
		s.tryPromote(b, "closed")
		s.cycle(a, false)
		s.tryPromote(c, "")
		if s.tryShip(c, b, 0); withIncrement {
			s.cycle(c, false)
		}
		require.True(t, s.closedEarly(b))
		o := restore.RecoverOptions{Source: b.repo, Output: filepath.Join(s.dir, "recovered.fs")}
		_, err := restore.Recover(t.Context(), o)
		require.ErrorIs(t, err, fault.Gap)
		require.NoError(t, s.recoverAsAdvised(b, o.Output+".before", err))
		_, err = diff.OpenRepository(t.Context(), b.repo)
		require.ErrorIs(t, err, fault.Gap)
		s.settle()
		_, err = restore.Recover(t.Context(), o)
		require.NoError(t, err)
		require.Equal(t, s.tids(c.data), s.tids(o.Output))
	}
}

// A server is started on a standby whose watch has died. status judges its Data.fs as the next watch would.
func TestStatusFindsACommitOnAStandbyWhoseWatchHasDied(t *testing.T) {
	for _, c := range []struct {
		name, point string
		pack        bool
	}{
		{"before a delta, with a clock that is behind", "intended", false},
		{"before a full is swapped in", "unindexed", true},
		{"after a full is swapped in", "swapped", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSite(t, t.TempDir(), 1, "a", "b")
			defer s.close()
			s.begin()
			a, b := s.hosts[0], s.hosts[1]
			if c.pack {
				s.pack(a)
			}
			for range 8 {
				s.commit(a)
			}
			s.cycle(a, false)
			s.watchDies(b, c.point)
			require.NotNil(t, s.state(b).Next)
			condition := func() string {
				status, err := monitor.ReadStatus(t.Context(), monitor.StatusOptions{Data: b.data, Source: b.repo})
				require.NoError(t, err)
				return status.Condition.Name
			}
			require.Equal(t, node.ConditionBehind, condition())
			b.skew = -time.Hour
			require.True(t, s.mistake(b))
			require.Equal(t, node.ConditionDiverged, condition())
			s.settle()
		})
	}
}

// Nothing distinguishes such a Data.fs from that of another database, so the operator decides.
func TestAFormerMasterWhoseTransactionsWereAllPackedAwayCanFollow(t *testing.T) {
	s := newSite(t, t.TempDir(), 1, "a", "b")
	defer s.close()
	s.begin()
	a, b := s.hosts[0], s.hosts[1]
	s.stopZEO(a)
	_, err := s.promote(b)
	require.NoError(t, err)
	s.startZEO(b)
	own := s.tids(a.data)
	for shares := true; shares; {
		s.pack(b)
		s.cycle(b, false)
		shares = slices.ContainsFunc(slices.Collect(maps.Keys(s.tids(b.data))),
			func(tid filestorage.TID) bool { return own[tid] })
	}
	blobs := filepath.Join(s.dir, "blobs")
	_, err = s.rejoin(a, func(o *rejoin.Options) { o.Blobs = blobs })
	require.ErrorContains(t, err, "shares no transaction")
	require.Contains(t, fault.Next(err), "rename "+a.data+" and "+blobs+", and keep both")
	s.settle()
	s.requirePromises()
}

// The node has applied the promotion of its successor there, which its own repository does not have.
func TestAPromotionThatDiedInAnotherRepositoryIsCompletedThere(t *testing.T) {
	s := newSite(t, t.TempDir(), 1, "a", "b")
	defer s.close()
	s.begin()
	a, b := s.hosts[0], s.hosts[1]
	s.stopZEO(a)
	s.tryPromote(b, "")
	s.tryPromote(a, "begun", func(o *standby.PromoteOptions) { o.Source = backend.Dir(s.line(a, b)) })
	_, err := s.promote(a)
	require.ErrorIs(t, err, fault.Gap)
	s.settle()
	require.Equal(t, node.Promoted, s.state(a).Role)
}
