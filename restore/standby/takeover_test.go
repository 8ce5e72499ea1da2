package standby_test

import (
	"context"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// reply creates an entry of the master behind the newest one of the shared directory, and reports whether it won.
func reply(p *restoretest.Pair, kind history.Kind, offer *history.Offer) (history.Record, bool) {
	log := repository.OpenLog(p.Shipped)
	s := log.Sight(context.Background(), history.Line{}, history.Hint{})
	require.NoError(p.T, s.Err)
	head := s.Epochs[len(s.Epochs)-1].Head
	r, won, err := log.Append(context.Background(), &history.Entry{Format: history.Format, Lineage: s.Lineage,
		Name: head.Next(), Previous: &head, Kind: kind, Host: "bms1", Path: p.G.Path(), Node: uuid.NewString(),
		Created: p.Now().Truncate(time.Second), Version: "test", Offer: offer})
	require.NoError(p.T, err)
	return r, won
}

// accepting starts a watch that accepts a handover, and waits for its status.
func accepting(p *restoretest.Pair, change ...func(*standby.WatchOptions)) (*restoretest.Running, *history.Offer) {
	w := p.Start(append(change, func(o *standby.WatchOptions) { o.AcceptHandover = true })...)
	return w, acceptanceOf(p)
}

func acceptanceOf(p *restoretest.Pair) *history.Offer {
	var a repository.StandbyStatus
	require.Eventually(p.T, func() bool {
		a, _ = repository.ReadStandbyStatus(context.Background(), p.Shipped, p.State().Node)
		return a.Acceptance != "" && a.Boundary == p.Newest() && a.Condition == node.ConditionCurrent
	}, restoretest.WaitLimit, restoretest.WaitTick)
	return &history.Offer{Successor: a.Node, SuccessorHost: a.Host, Acceptance: a.Acceptance, Target: "/mnt/zodb"}
}

func TestAnOfferIsTakenOnce(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		p := restoretest.Following(t)
		out := p.Dir + "/out"
		w, offer := accepting(p, func(o *standby.WatchOptions) {
			o.Exec = `echo "$ZODBREPL_DATA" >> ` + out + "; " + server
		})
		made, _ := reply(p, history.Offered, offer)
		require.NoError(t, w.End(t))
		require.Equal(t, 1, w.Log.Count("the master has handed over"))
		require.True(t, w.Res.TookOver)
		st := p.State()
		require.Equal(t, node.Promoted, st.Role)
		require.Equal(t, 2, st.Epoch())
		require.True(t, st.Promotion.Handover)
		require.True(t, st.Promotion.Drained)
		p.RequireTrue()
		p.RequireFreshIndex()
		require.Equal(t, p.Data+"\n", string(restoretest.Read(t, out)))
		taken, err := repository.ReadLog(p.Shipped).Read(t.Context(), made.Next())
		require.NoError(t, err)
		require.Equal(t, history.Taken, taken.Kind)
	})
}

// The former master waits for nobody any more, so the server must run on one of the two hosts.
func TestAWatchThatDiesBeforeItStartsTheServerStartsItWithTheNextRun(t *testing.T) {
	for _, superseded := range []bool{false, true} {
		p := restoretest.Following(t)
		cmd := restoretest.Child{Do: "accept", Data: p.Data, Source: string(p.Shipped), Kill: "promoted",
			Nth: 1}.Command(t)
		require.NoError(t, cmd.Start())
		reply(p, history.Offered, acceptanceOf(p))
		require.Error(t, cmd.Wait(), "it kills itself")
		if superseded {
			p.PromoteAnother("other")
		}
		out := p.Dir + "/out"
		again := func(o *standby.WatchOptions) {
			o.AcceptHandover, o.Exec = true, "echo started >> "+out+"; "+server
		}
		var w *restoretest.Running
		var err error
		restoretest.Simulate(t, func(t *testing.T) {
			in := *p
			in.T = t
			w = in.Start(again)
			err = w.End(t)
		})
		if superseded {
			require.ErrorIs(t, err, fault.Refused)
			require.ErrorContains(t, err, "no longer the master")
			require.NoFileExists(t, out)
			continue
		}
		require.NoError(t, err)
		require.True(t, w.Res.TookOver)
		require.ErrorIs(t, p.Start(again).End(t), fault.Refused)
		require.Equal(t, "started\n", string(restoretest.Read(t, out)))
	}
}

func TestAnOfferThatIsNotForThisRunIsNotTaken(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*history.Offer)
	}{
		{"of another node", func(o *history.Offer) { o.Successor = uuid.NewString() }},
		{"of another run or repository", func(o *history.Offer) { o.Acceptance = uuid.NewString() }},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := restoretest.Following(t)
			w, offer := accepting(p)
			c.change(offer)
			made, _ := reply(p, history.Offered, offer)
			p.Until("it has the offer", func(st node.State) bool { return st.Applied.Entry == made.Ref() })
			_, won := reply(p, history.Withdrawn, nil)
			require.True(t, won)
			require.NoError(t, w.Stop(t))
			require.Equal(t, node.Standby, p.State().Role)
		})
	}
}

// The number behind the offer decides: it is the successor's or the master's.
func TestAnOfferIsTakenOrWithdrawn(t *testing.T) {
	for _, withdrawn := range []bool{false, true} {
		for row, point := range []string{"promoting", "closed", "entry kept", "begun", "promoted"} {
			if withdrawn && point != "promoting" {
				continue
			}
			for _, by := range restoretest.Sample([]string{"watch", "promote"}, 2, row) {
				t.Run(point+", then "+by, func(t *testing.T) {
					p := restoretest.Following(t)
					cmd := restoretest.Child{Do: "accept", Data: p.Data, Source: string(p.Shipped), Kill: point,
						Nth: 1}.Command(t)
					require.NoError(t, cmd.Start())
					reply(p, history.Offered, acceptanceOf(p))
					require.Error(t, cmd.Wait(), "it kills itself")
					if withdrawn {
						_, won := reply(p, history.Withdrawn, nil)
						require.True(t, won)
					}
					if by == "watch" {
						_, err := p.Watch()
						require.Equal(t, point == "promoted", err != nil, err)
					} else {
						_, err := p.Promote()
						require.NoError(t, err)
					}
					st := p.State()
					require.Nil(t, st.Promoting)
					if withdrawn && by == "watch" {
						require.Equal(t, node.Standby, st.Role)
						p.RequireCurrent()
						return
					}
					require.Equal(t, node.Promoted, st.Role)
					require.Equal(t, 2, st.Epoch())
					require.Equal(t, !withdrawn, st.Promotion.Handover)
				})
			}
		}
	}
}

func TestAStandbyWhoseRepositoryWouldRefuseItsBackupAcceptsNoHandover(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		p, own := restoretest.Following(t), restoretest.Following(t).Repo // of another database
		p.Start(func(o *standby.WatchOptions) { o.AcceptHandover, o.Repository = true, own })
		var a repository.StandbyStatus
		require.Eventually(t, func() bool {
			a, _ = repository.ReadStandbyStatus(t.Context(), p.Shipped, p.State().Node)
			return a.Acceptance != "" || a.Message != ""
		}, restoretest.WaitLimit, restoretest.WaitTick)
		require.Empty(t, a.Acceptance)
		require.Contains(t, a.Message, "could not back up as the master")

		_, err := repository.SetAside(t.Context(), own)
		require.NoError(t, err)
		acceptanceOf(p)
	})
}
