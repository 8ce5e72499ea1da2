package standby_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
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

func TestAPromotionAppliesWhatIsCompleteFirst(t *testing.T) {
	p := restoretest.Following(t)
	p.Step(2)
	p.Step(1)
	res, err := p.Promote()
	require.NoError(t, err)
	require.Equal(t, 2, res.Applied)
	require.Equal(t, 2, res.Epoch)
	require.Empty(t, res.Missing)
	require.False(t, res.Already)
	require.True(t, res.Drained)
	require.Empty(t, res.Undelivered)
	require.Equal(t, p.G.LastTID(), res.LastTID)
	require.Equal(t, p.G.LastTID().Time(), res.LastTime)
	p.RequireTrue()
	p.RequireFreshIndex()
	st := p.State()
	require.Equal(t, node.Promoted, st.Role)
	require.Equal(t, "promoted", st.Condition.Name)
	require.NoFileExists(t, p.Data+node.PromoteExt)
	_, held, err := filestorage.LockHolder(p.Data)
	require.NoError(t, err)
	require.False(t, held)

	log := repository.ReadLog(p.Shipped)
	promoted, err := log.Read(t.Context(), history.Name{Epoch: 2})
	require.NoError(t, err)
	require.Equal(t, st.Applied.Entry, promoted.Ref())
	require.Equal(t, p.Newest().Entry, *promoted.Previous)
	require.True(t, promoted.Promotion.Drained)
	closed, err := log.Read(t.Context(), p.Newest().Entry.Next())
	require.NoError(t, err)
	require.Equal(t, history.Closed, closed.Kind)
	require.Equal(t, promoted.Promotion.ID, closed.Promotion.ID)

	before := restoretest.Tree(t, filepath.Dir(p.Data))
	again, err := p.Promote()
	require.NoError(t, err)
	require.True(t, again.Already)
	require.Equal(t, 2, again.Epoch)
	require.Equal(t, res.Position, again.Position)
	p.RequireUntouched(before)
}

func TestAPromotionWithoutDrainingTakesTheStandbyAsItIs(t *testing.T) {
	p := restoretest.Following(t)
	old := p.StandbyBytes()
	p.Step(2)
	require.NoError(t, os.Remove(p.Data+".index"))
	res, err := p.Promote(func(o *standby.PromoteOptions) { o.Source = nil })
	require.NoError(t, err)
	require.Zero(t, res.Applied)
	require.False(t, res.Drained)
	require.NotEmpty(t, res.Undelivered)
	restoretest.RequireSame(t, old, p.StandbyBytes())
	p.RequireFreshIndex()
}

func TestNothingThatTheSourceHasOrLacksPreventsAPromotion(t *testing.T) {
	for _, c := range []struct {
		name    string
		do      func(p *restoretest.Pair, bad repository.Boundary)
		missing []string // parts of their names, "" for a reason only
		told    bool     // the repository has the promotion
	}{
		{"a source that is gone", func(p *restoretest.Pair, _ repository.Boundary) {
			require.NoError(p.T, os.RemoveAll(string(p.Shipped)))
		}, nil, false},
		{"an increment that is damaged", func(p *restoretest.Pair, bad repository.Boundary) {
			restoretest.Change(p.T, p.DataFileOf(bad), func(b []byte) []byte { return b[:9] })
		}, []string{"", "delta"}, true},
		{"an increment whose data is not there", func(p *restoretest.Pair, bad repository.Boundary) {
			require.NoError(p.T, os.Remove(p.DataFileOf(bad)))
		}, []string{"", "delta"}, true},
		{"an increment that is missing before another", func(p *restoretest.Pair, bad repository.Boundary) {
			p.Step(1)
			p.Unship(bad)
		}, []string{"", "log/00001-", "delta"}, true},
		{"an entry that cannot be read", func(p *restoretest.Pair, bad repository.Boundary) {
			restoretest.Change(p.T, p.EntryFileOf(bad), func(b []byte) []byte { return b[9:] })
		}, nil, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := restoretest.Following(t)
			old := p.StandbyBytes()
			c.do(p, p.Step(2).Boundary)
			res, err := p.Promote()
			require.NoError(t, err)
			require.Len(t, res.Missing, len(c.missing))
			for i, m := range res.Missing {
				require.Contains(t, m.Increment, c.missing[i])
				require.NotEmpty(t, m.Why)
			}
			require.False(t, res.Drained)
			require.Equal(t, c.told, res.Undelivered == "", res.Undelivered)
			restoretest.RequireSame(t, old, p.StandbyBytes())
			require.Equal(t, res.Missing, p.State().Promotion.Missing)
			again, err := p.Promote()
			require.NoError(t, err)
			require.Equal(t, res.Missing, again.Missing)
			if !c.told {
				return
			}
			p.Write(1) // the promoted node continues in the repository, without what it does not have
			hole := len(c.missing) == 3
			p.MustBackupInto(p.Shipped, func(o *incremental.BackupOptions) { o.Full = hole })
			other := p.Node("other", p.Shipped)
			_, err = other.Watch()
			require.NoError(t, err)
			other.RequireCurrent()
		})
	}
}

// What arrived and cannot be applied is read for its tids: after a failover, people ask for these transactions.
func TestAPromotionNamesTheTransactionsThatAreMissing(t *testing.T) {
	p := restoretest.Following(t)
	last := p.State().Applied.LastTID
	gone := p.Step(2)
	p.Step(3)
	lost := restoretest.TIDs(t, p.G.Path())
	require.NoError(t, os.Remove(p.DataFileOf(gone.Boundary)))
	p.Clock = p.Clock.Add(10 * time.Minute)
	res, err := p.Promote()
	require.NoError(t, err)
	require.Equal(t, last, res.LastTID)
	require.Equal(t, 2, res.Unapplied)
	require.Len(t, res.Missing, 3)
	require.Empty(t, res.Missing[1].TIDs, "its file is not there")
	require.EqualValues(t, 2, res.Missing[1].Transactions)
	require.Equal(t, lost[len(lost)-3:], res.Missing[2].TIDs)
	require.InDelta(t, lost[len(lost)-1].Time().Sub(last.Time()).Seconds(), res.Lag, 0.001)
	require.Equal(t, lost[len(lost)-1], res.Newest.LastTID)
	require.GreaterOrEqual(t, res.Newest.Age, 600.0)
	require.Equal(t, res.Missing, p.State().Promotion.Missing)
	again, err := p.Promote()
	require.NoError(t, err)
	again.Already = false
	require.Equal(t, res, again)
}

func TestAPromotionRunsTheCommandAndStandsWhenItFails(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		p := restoretest.Following(t)
		out := filepath.Join(p.Dir, "out")
		cmd := func(o *standby.PromoteOptions) {
			o.Exec = `test ! -e "$ZODBREPL_DATA.none" && echo "$ZODBREPL_DATA" >> ` + out + "; " + server
		}
		_, err := p.Promote(cmd)
		require.NoError(t, err)
		_, err = p.Promote(cmd)
		require.NoError(t, err)
		b, err := os.ReadFile(out)
		require.NoError(t, err)
		require.Equal(t, p.Data+"\n"+p.Data+"\n", string(b), "it runs again")

		p = restoretest.Following(t)
		res, err := p.Promote(func(o *standby.PromoteOptions) { o.Exec = "exit 7" })
		require.ErrorContains(t, err, "exit status 7")
		require.Equal(t, 1, fault.ExitCode(err))
		require.Contains(t, fault.Kept(err), "the promotion stands")
		require.Equal(t, 2, res.Epoch)
		require.Equal(t, node.Promoted, p.State().Role)
	})
}

func TestAPromotionIsRefused(t *testing.T) {
	for _, c := range []struct {
		name string
		do   func(*testing.T, *restoretest.Pair)
		opt  func(*standby.PromoteOptions)
		code int
		says string
	}{
		{"while a stranger holds the lock", func(t *testing.T, p *restoretest.Pair) { p.HoldLock(t) }, nil, 3,
			"is in use by process"},
		{"of a file that somebody wrote to", func(t *testing.T, p *restoretest.Pair) {
			restoretest.Change(t, p.Data, func(b []byte) []byte { return append(b, 0) })
		}, nil, 5, "zodbrepl did not apply"},
		{"while another promotion runs", func(t *testing.T, p *restoretest.Pair) {
			l, err := node.AnnouncePromotion(t.Context(), p.Data)
			require.NoError(t, err)
			t.Cleanup(func() { l.Close() })
		}, nil, 75, "promotion of"},
		{"of something that is no standby", func(t *testing.T, p *restoretest.Pair) {
			require.NoError(t, os.Remove(node.StatePath(p.Data)))
		},
			func(o *standby.PromoteOptions) { o.Source = nil }, 1, "is not a standby"},
		{"of nothing", func(t *testing.T, p *restoretest.Pair) {
			p.Data = filepath.Join(restoretest.Mkdir(t, p.Dir, "new"), "Data.fs")
		},
			func(o *standby.PromoteOptions) { o.Source = backend.Dir(filepath.Dir(o.Data)) }, 6,
			"has no full backup to start from"},
		{"of nothing, and without a repository", func(t *testing.T, p *restoretest.Pair) {
			require.NoError(t, node.State{Role: node.Standby}.Write(p.Data))
		}, func(o *standby.PromoteOptions) { o.Source = nil }, 5, "another process wrote to it"},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := restoretest.Following(t)
			p.Step(1)
			c.do(t, p)
			before := restoretest.Tree(t, filepath.Dir(p.Data))
			_, err := p.Promote(func(o *standby.PromoteOptions) {
				o.Wait = time.Millisecond
				if c.opt != nil {
					c.opt(o)
				}
			})
			require.Error(t, err)
			require.Equal(t, c.code, fault.ExitCode(err))
			require.ErrorContains(t, err, c.says)
			require.NotEmpty(t, fault.Next(err))
			p.RequireUntouched(before)
		})
	}
}

func TestAPromotionWaitsByTheRealClock(t *testing.T) {
	p := restoretest.Following(t)
	_, release := p.HoldLock(t)
	status := &restoretest.StatusRecorder{Place: p.Shipped}
	_, err := p.Promote(func(o *standby.PromoteOptions) {
		o.Wait = restoretest.WaitLimit
		o.Log = nil
		o.Source = status
		go func() {
			for !node.PromotionUnderWay(p.Data) {
				time.Sleep(restoretest.WaitTick)
			}
			release()
		}()
	})
	require.NoError(t, err)
	require.Len(t, status.Statuses, 1)
}

func TestARunningWatchStepsAsideForAPromotion(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		p := restoretest.NewPair(t)
		p.Step(2)
		w := p.Start()
		p.UntilApplied(p.Newest())
		p.G.LastTID()
		res, err := p.Promote(func(o *standby.PromoteOptions) { o.Now = nil })
		require.NoError(t, err)
		require.Equal(t, 2, res.Epoch)
		require.NoError(t, w.End(t), "it has done its work")
		p.RequireTrue()
		_, err = p.Watch()
		require.ErrorIs(t, err, fault.Refused)
		require.ErrorContains(t, err, "was promoted")
	})
}

func TestTwoPromotionsAtOnceAreOne(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		p := restoretest.Following(t)
		type result struct {
			res standby.PromoteResult
			err error
		}
		done := make(chan result, 4)
		for range cap(done) {
			go func() {
				res, err := standby.Promote(t.Context(), standby.PromoteOptions{Data: p.Data, Source: p.Shipped})
				done <- result{res, err}
			}()
		}
		first := 0
		for range cap(done) {
			r := <-done
			require.NoError(t, r.err)
			require.Equal(t, 2, r.res.Epoch)
			if !r.res.Already {
				first++
			}
		}
		require.Equal(t, 1, first)
	})
}

func TestAnotherStandbyFollowsThePromotedNodeWithoutAFull(t *testing.T) {
	p := restoretest.Following(t)
	_, err := node.Backup(context.Background(), incremental.BackupOptions{Data: p.Data, Repository: p.Shipped})
	require.ErrorIs(t, err, fault.Refused, "a standby is not backed up")

	other := *p
	other.Data = filepath.Join(restoretest.Mkdir(t, p.Dir, "other"), "Data.fs")
	_, err = other.Watch()
	require.NoError(t, err)
	inode, err := os.Stat(other.Data)
	require.NoError(t, err)

	// The old master continues for a while; nothing of it arrives.
	p.Grow(2)
	p.Backup()

	_, err = p.Promote()
	require.NoError(t, err)
	p.Write(1)
	res := p.MustBackupInto(p.Shipped)
	require.Equal(t, "delta", res.Action)
	require.Equal(t, 2, res.Epoch)

	w, err := other.Watch()
	require.NoError(t, err)
	require.Equal(t, 1, w.Increments)
	require.Equal(t, 2, other.State().Epoch())
	require.Equal(t, p.State().Zeros, other.State().Zeros)
	restoretest.RequireSame(t, p.StandbyBytes(), other.StandbyBytes())
	now, err := os.Stat(other.Data)
	require.NoError(t, err)
	require.True(t, os.SameFile(inode, now), "not a full copy")

	// What the old master has made since does not come into this repository, and tells it that it is replaced.
	before := restoretest.Tree(t, string(p.Shipped))
	err = restoretest.Carry(p.Repo, p.Shipped)
	require.ErrorIs(t, err, fault.Refused)
	require.Equal(t, before, restoretest.Tree(t, string(p.Shipped)))
	_, err = incremental.Backup(t.Context(),
		incremental.BackupOptions{Data: p.G.Path(), Repository: p.Repo, Now: p.Now})
	require.ErrorIs(t, err, fault.Refused)
	_, err = other.Watch()
	require.NoError(t, err)
	other.RequireCurrent()
}

func TestAPromotionWithoutDrainingAppliesNothingAndIsReported(t *testing.T) {
	p := restoretest.Following(t)
	at := p.Newest()
	p.Step(1)
	res, err := p.Promote(func(o *standby.PromoteOptions) { o.NoDrain = true })
	require.NoError(t, err)
	require.Zero(t, res.Applied)
	require.False(t, res.Drained)
	require.Equal(t, 1, res.Unapplied)
	require.Equal(t, at.Boundary, p.State().Applied.Boundary.Boundary)
	statuses, _, err := repository.ReadStandbyStatuses(t.Context(), p.Shipped)
	require.NoError(t, err)
	require.Len(t, statuses, 1)
	require.Equal(t, "promoted", statuses[0].Role)
}

func TestAPromotionThatCannotWriteIsToBeRunAgain(t *testing.T) {
	p := restoretest.Following(t)
	p.Step(1)
	ctx := crashpoint.With(t.Context(), func(point string) {
		if point == "verified" {
			p.BlockState()
		}
	})
	_, err := standby.Promote(ctx, standby.PromoteOptions{Data: p.Data, Source: p.Shipped, Now: p.Now})
	require.Error(t, err)
	require.Contains(t, fault.Next(err), "run promote again")
	p.FreeState()
	res, err := p.Promote()
	require.NoError(t, err)
	require.Equal(t, 1, res.Applied)
}
