package restore_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/node"
	"zodbrepl/restore/rejoin"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// A promotion dies in one repository, and is continued in another, whose newest epoch is a different one.

// twoEpochs returns a site in which b is the master of epoch 2, and the repository of c still ends in epoch 1.
func twoEpochs(t *testing.T) (s *site, b, c *siteHost) {
	s = newSite(t, t.TempDir(), 1, "a", "b", "c")
	t.Cleanup(s.close)
	s.begin()
	s.stopZEO(s.hosts[0])
	_, err := s.promote(s.hosts[1])
	require.NoError(t, err)
	return s, s.hosts[1], s.hosts[2]
}

func (s *site) inRepositoryOf(h, other *siteHost) func(*standby.PromoteOptions) {
	return func(o *standby.PromoteOptions) { o.Source = backend.Dir(s.line(h, other)) }
}

func TestAPromotionThatMovedToAnEarlierEpochNoticesThatItHasLost(t *testing.T) {
	for _, c := range []struct {
		name, point string
		released    bool // the state is as earlier releases wrote it
	}{
		{"after it has closed the epoch", "closed", false},
		{"after it has kept its entry", "entry kept", false},
		{"with the wanted epoch of the first repository", "entry kept", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, winner, loser := twoEpochs(t)
			s.tryPromote(loser, "promoting", s.inRepositoryOf(loser, winner))
			first := *s.state(loser).Promoting
			require.Equal(t, 3, first.Epoch)
			s.tryPromote(loser, c.point)
			st := s.state(loser)
			require.Equal(t, first.ID, st.Promoting.ID)
			if c.released {
				st.Promoting.Epoch = first.Epoch
				require.NoError(t, st.Write(loser.data))
			}
			_, err := s.ship(winner, loser, 0)
			require.NoError(t, err)

			_, err = s.promote(loser)
			require.ErrorContains(t, err, "was promoted first (epoch 2")
			require.False(t, s.newest(loser).Kind.Closes(), "the epoch of the master is open")
			require.Nil(t, s.state(loser).Promoting)
			s.settle()
			require.Equal(t, node.Standby, s.state(loser).Role)
		})
	}
}

func TestAPromotionClosesNoEpochWhereItsEntryCannotFollow(t *testing.T) {
	for _, first := range []string{"is there", "is lost"} {
		t.Run("the first repository "+first, func(t *testing.T) {
			s, b, c := twoEpochs(t)
			s.tryPromote(c, "entry kept", s.inRepositoryOf(c, b), func(o *standby.PromoteOptions) { o.NoDrain = true })
			require.Equal(t, 3, s.state(c).Promoting.Entry.Epoch)
			before := restoretest.FileNames(t, c.repo.Path("log"))

			_, err := s.watch(c)
			require.ErrorContains(t, err, "is being promoted to epoch 3")
			_, err = s.promote(c)
			require.ErrorContains(t, err, "is being promoted to epoch 3")
			require.Contains(t, fault.Next(err), "in which the promotion began")
			require.Equal(t, before, restoretest.FileNames(t, c.repo.Path("log")))

			if first == "is lost" {
				s.cut(c, b)
			}
			res, err := s.promote(c, s.inRepositoryOf(c, b))
			require.NoError(t, err)
			require.Equal(t, 3, res.Epoch)
			s.settle()
			require.Equal(t, node.Promoted, s.state(c).Role)
		})
	}
}

// A master that is given an empty repository begins it with its own promotion.
func TestAPromotionHasLostInARepositoryThatBeginsBehindItsEpoch(t *testing.T) {
	for _, point := range []string{"closed", "entry kept"} {
		t.Run(point, func(t *testing.T) {
			s, b, c := twoEpochs(t)
			a := s.hosts[0]
			s.tryPromote(c, point)
			s.follow(b, a)
			_, err := s.promote(a)
			require.NoError(t, err)
			s.begunAnew(a)
			_, err = s.backup(a)
			require.NoError(t, err)

			_, err = s.promote(c, s.inRepositoryOf(c, a))
			require.ErrorContains(t, err, "was promoted first (epoch 3")
			require.False(t, s.newest(a).Kind.Closes(), "the epoch of the master is open")
			_, err = s.promote(c, s.inRepositoryOf(c, a))
			require.ErrorContains(t, err, "has no backup of the master that this host followed")
			s.settle()
			require.Equal(t, node.Standby, s.state(c).Role)
		})
	}
}

// The log has the promotion, the state of the node does not yet, and then another host is promoted.
func TestAPromotionThatDiedInItsLastStepIsNotCompletedAfterALaterOne(t *testing.T) {
	for _, who := range []string{"the master", "a standby", "a standby with a commit"} {
		for _, with := range []string{"promote", "watch", "rejoin"} {
			t.Run(who+", "+with, func(t *testing.T) {
				testkit.OneIn(t, 3)
				s := newSite(t, t.TempDir(), 1, "a", "b", "c")
				defer s.close()
				s.begin()
				a, b, c := s.hosts[0], s.hosts[1], s.hosts[2]
				s.stopZEO(a)
				stale, source := b, b.repo
				if who == "the master" {
					stale, source = a, backend.Dir(s.line(a, b))
					s.tryPromote(b, "closed")
				}
				there := func(o *standby.PromoteOptions) { o.Source = source }
				s.tryPromote(stale, "begun", there)
				if who == "a standby with a commit" {
					require.True(t, s.mistake(b))
				}
				_, err := s.promote(c, s.inRepositoryOf(c, b))
				require.NoError(t, err)
				require.Equal(t, 3, s.state(c).Epoch())
				had := s.tids(stale.data)

				switch with {
				case "promote":
					_, err = s.promote(stale, there)
					require.ErrorContains(t, err, "was promoted")
				case "watch":
					o := s.watchOptions(stale)
					o.Source = source
					calmly(func() { _, err = standby.Watch(t.Context(), o) })
					require.Equal(t, who == "a standby", err == nil, "%v", err)
				case "rejoin":
					_, err = s.rejoin(stale, func(o *rejoin.Options) { o.Source = source })
					require.NoError(t, err)
				}
				if with != "rejoin" {
					require.Equal(t, had, s.tids(stale.data))
				}
				st := s.state(stale)
				require.False(t, st.Role == node.Promoted && st.Epoch() == 2, "a second master")
				s.settle()
				require.Equal(t, node.Promoted, s.state(c).Role)
				s.requirePromises()
			})
		}
	}
}

func TestAMasterWhoseOwnPromotionDiedInItsLastStepStaysTheMaster(t *testing.T) {
	s := newSite(t, t.TempDir(), 1, "a", "b")
	defer s.close()
	s.begin()
	a, b := s.hosts[0], s.hosts[1]
	s.stopZEO(a)
	s.tryPromote(b, "closed")
	s.tryPromote(a, "begun", s.inRepositoryOf(a, b))
	_, err := s.ship(b, a, 0)
	require.NoError(t, err)
	require.Equal(t, s.state(a).Promoting.ID, s.newest(a).Promotion)

	_, err = s.backup(a)
	require.ErrorIs(t, err, fault.Refused)
	require.Contains(t, fault.Next(err), "rejoin")
	_, err = s.rejoin(a)
	require.NoError(t, s.promoteAsAdvised(a, err))
	require.Equal(t, node.Promoted, s.state(a).Role)
	require.Equal(t, 2, s.state(a).Epoch())
	s.settle()
}
