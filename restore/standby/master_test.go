package standby_test

import (
	"os"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// onMaster promotes the master, which has no state and whose server runs on.
func onMaster(p *restoretest.Pair) func(*standby.PromoteOptions) {
	return func(o *standby.PromoteOptions) { o.Data, o.Source = p.G.Path(), p.Repo }
}

func masterState(t *testing.T, p *restoretest.Pair) node.State {
	st, ok, err := node.ReadState(t.Context(), p.G.Path())
	require.NoError(t, err)
	require.True(t, ok)
	return st
}

// A standby that follows the master's own repository closes its epoch, and is lost for good.
func TestTheMasterIsPromotedWhenThePromotionOfAnotherNeverEnded(t *testing.T) {
	for _, restarted := range []bool{false, true} {
		p := restoretest.NewPair(t)
		p.Step(3)
		p.Shipped = p.Repo
		_, err := p.Watch()
		require.NoError(t, err)
		_, err = p.Promote(onMaster(p))
		require.ErrorIs(t, err, fault.Refused)
		require.ErrorContains(t, err, "this host is the master already (epoch 1)")
		require.NoFileExists(t, node.StatePath(p.G.Path()))

		p.Kill("promote", "closed", 1)
		p.Grow(1)
		_, err = node.Backup(t.Context(), incremental.BackupOptions{Data: p.G.Path(), Repository: p.Repo, Now: p.Now})
		require.ErrorIs(t, err, fault.Refused)
		require.ErrorContains(t, err, "nobody is the master")

		if restarted {
			restoretest.Child{Do: "promote", Data: p.G.Path(), Source: string(p.Repo), Kill: "begun", Nth: 1}.Killed(t)
		}
		res, err := p.Promote(onMaster(p))
		require.NoError(t, err)
		require.Equal(t, 2, res.Epoch)
		require.False(t, res.Drained, "nothing says what the other node has")
		require.Equal(t, node.Promoted, masterState(t, p).Role)
		again, err := p.Promote(onMaster(p))
		require.NoError(t, err)
		require.True(t, again.Already)

		b, err := node.Backup(t.Context(), incremental.BackupOptions{Data: p.G.Path(), Repository: p.Repo, Now: p.Now})
		require.NoError(t, err)
		require.Equal(t, "delta", b.Action)
		require.Equal(t, 2, b.Epoch)
		p.Remember(p.G.Path(), b)

		_, err = p.Promote()
		require.ErrorIs(t, err, fault.Refused, "the other node comes back")
		require.ErrorContains(t, err, "was promoted first")
		require.Nil(t, p.State().Promoting)
		_, err = p.Watch()
		require.NoError(t, err)
		p.RequireCurrent()
	}
}

func TestTheMasterIsPromotedWhenThePlaceOfItsOfferIsGone(t *testing.T) {
	p := restoretest.Following(t)
	log := repository.OpenLog(p.Repo)
	head := log.Sight(t.Context(), history.Line{}, history.Hint{}).Line().At
	r, err := log.Read(t.Context(), head.Name)
	require.NoError(t, err)
	e := *r.Entry
	e.Name, e.Previous, e.Kind, e.Data = head.Next(), &head, history.Offered, nil
	e.Offer = &history.Offer{Successor: uuid.NewString(), SuccessorHost: "bms2", Acceptance: uuid.NewString(),
		Target: "/mnt/zodb"}
	_, won, err := log.Append(t.Context(), &e)
	require.NoError(t, err)
	require.True(t, won)
	p.Grow(1)
	backup := incremental.BackupOptions{Data: p.G.Path(), Repository: p.Repo, Now: p.Now}
	_, err = node.Backup(t.Context(), backup)
	require.ErrorContains(t, err, "the role is offered")

	promote := func(o *standby.PromoteOptions) { o.Data, o.Source, o.Repository = p.G.Path(), p.Shipped, p.Repo }
	_, err = p.Promote(promote)
	require.ErrorIs(t, err, fault.Refused, "the place is there")
	require.NoError(t, os.RemoveAll(string(p.Shipped)))
	res, err := p.Promote(promote)
	require.NoError(t, err)
	require.Equal(t, 2, res.Epoch)
	require.Contains(t, res.Undelivered, "does not exist")
	b, err := node.Backup(t.Context(), backup)
	require.NoError(t, err)
	require.Equal(t, 2, b.Epoch)
	require.Equal(t, "delta", b.Action)
}

func TestOfTwoStandbysOneIsPromoted(t *testing.T) {
	p := restoretest.Following(t)
	other := p.Node("other", p.Shipped)
	_, err := other.Watch()
	require.NoError(t, err)
	p.Kill("promote", "closed", 1)
	_, err = other.Watch()
	require.ErrorIs(t, err, fault.Refused)
	require.Equal(t, "no-master", other.State().Condition.Name)
	w := other.Start()
	require.Eventually(t, func() bool { return w.Log.Count("nobody is the master") > 0 }, restoretest.WaitLimit,
		restoretest.WaitTick)

	_, err = p.Promote()
	require.NoError(t, err)
	p.Write(1)
	p.MustBackupInto(p.Shipped)
	other.UntilApplied(p.Newest())
	require.NoError(t, w.Stop(t))

	_, err = other.Promote() // of epoch 3: a new one, after all that there is
	require.NoError(t, err)
	require.Equal(t, 3, other.State().Epoch())
	p.Write(1)
	_, err = p.BackupInto(p.Shipped)
	require.ErrorIs(t, err, fault.Refused)
}

func TestTwoPromotionsOfOneEpochHaveOneWinner(t *testing.T) {
	p := restoretest.Following(t)
	other := p.Node("other", p.Shipped)
	_, err := other.Watch()
	require.NoError(t, err)
	p.Kill("promote", "entry kept", 1)
	_, err = other.Promote()
	require.NoError(t, err)
	p.Clock = p.Clock.Add(time.Hour)
	_, err = p.Promote()
	require.ErrorIs(t, err, fault.Refused)
	require.ErrorContains(t, err, "was promoted first (epoch 2")
	require.NotEmpty(t, fault.Next(err))
	require.Equal(t, node.Standby, p.State().Role)
	_, err = p.Watch()
	require.NoError(t, err)
	require.Equal(t, other.State().Applied.Entry, p.State().Applied.Entry)
}

// A promotion without the repository dies after its empty transactions, and another standby is promoted in it.
func TestTheLoserOfAPromotionFollowsWithoutItsEmptyTransactions(t *testing.T) {
	for name, c := range map[string]struct {
		points       []string
		hasCommitted bool
	}{
		"some are written":       {points: []string{"expiring"}},
		"all are written":        {points: []string{"expired"}},
		"the next run dies too":  {points: []string{"expired", "unexpired"}},
		"a server has committed": {points: []string{"expired"}, hasCommitted: true},
	} {
		t.Run(name, func(t *testing.T) {
			p := restoretest.Following(t)
			other := p.Node("other", p.Shipped)
			_, err := other.Watch()
			require.NoError(t, err)
			dieAt := func(point string, source backend.Dir) {
				ctx := crashpoint.With(t.Context(), func(at string) {
					if at == point {
						panic(restoretest.ErrCrash)
					}
				})
				o := standby.PromoteOptions{Data: p.Data, Source: source, Now: p.Now, QueueSize: 101}
				require.PanicsWithValue(t, restoretest.ErrCrash, func() { _, _ = standby.Promote(ctx, o) })
			}
			dieAt(c.points[0], backend.Dir(t.TempDir()+"/away"))
			_, err = other.Promote()
			require.NoError(t, err)
			other.Write(1)
			other.MustBackupInto(p.Shipped)
			for _, point := range c.points[1:] {
				dieAt(point, p.Shipped)
			}

			if c.hasCommitted {
				p.Write(1)
				own := p.StandbyBytes()
				_, err = p.Watch()
				require.ErrorIs(t, err, fault.Diverged)
				restoretest.RequireSame(t, own, p.StandbyBytes())
				return
			}
			_, err = p.Watch()
			require.NoError(t, err)
			restoretest.RequireSame(t, other.StandbyBytes(), p.StandbyBytes())
		})
	}
}

// The state of a promoted node does not follow its backups. A second promotion continues them nevertheless.
func TestAPromotedNodeIsPromotedAgainWithAllThatItHasBackedUp(t *testing.T) {
	p := restoretest.Following(t)
	other := p.Node("other", p.Shipped)
	_, err := p.Promote()
	require.NoError(t, err)
	for range 2 {
		p.Write(1)
		p.MustBackupInto(p.Shipped)
	}
	_, err = other.Watch()
	require.NoError(t, err)
	other.Kill("promote", "closed", 1)
	p.Write(1)
	_, err = p.BackupInto(p.Shipped)
	require.ErrorContains(t, err, "nobody is the master")
	res, err := p.Promote()
	require.NoError(t, err)
	require.Equal(t, 3, res.Epoch)
	require.Equal(t, p.Newest().Entry, *p.State().Zeros[2].Previous)
	require.Equal(t, "delta", p.MustBackupInto(p.Shipped).Action)
	_, err = other.Watch()
	require.NoError(t, err)
	other.RequireCurrent()
}
