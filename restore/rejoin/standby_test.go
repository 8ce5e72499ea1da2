package rejoin_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
	"zodbrepl/restore/rejoin"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

func TestAStandbyThatWasAheadOfThePromotedOneRejoins(t *testing.T) {
	p := restoretest.Following(t)
	ahead := filepath.Join(p.Dir, "third", "Data.fs")
	require.NoError(t, os.MkdirAll(filepath.Dir(ahead), 0o755))
	third := func(o *standby.WatchOptions) { o.Data = ahead }
	kept := filepath.Join(p.Dir, "kept")
	require.NoError(t, os.CopyFS(kept, os.DirFS(string(p.Shipped))))
	p.Step(2)
	_, err := p.Watch(third)
	require.NoError(t, err)
	// The increment is lost before the other standby has it.
	require.NoError(t, os.RemoveAll(string(p.Shipped)))
	require.NoError(t, os.CopyFS(string(p.Shipped), os.DirFS(kept)))
	f := p.FailOver(0)
	f.Former = ahead
	f.Continue(3)
	before := restoretest.Read(t, ahead)
	_, err = p.Watch(third)
	require.ErrorIs(t, err, fault.Diverged)
	require.Contains(t, fault.Next(err), "zodbrepl rejoin")
	res, err := f.Rejoin()
	require.NoError(t, err)
	require.Equal(t, rejoin.Deltas, res.Way)
	require.EqualValues(t, 2, res.Only.Transactions)
	requireKept(t, res.Saved, before, f.Common)
	f.Follow()
}

func TestAStandbyThatAServerWroteToRejoins(t *testing.T) {
	p := restoretest.Following(t)
	f := &restoretest.Failover{Pair: p, Former: p.Data, Common: int64(len(p.StandbyBytes()))}
	f.CommitFormer(2)
	before := restoretest.Read(t, p.Data)
	_, err := p.Watch()
	require.ErrorIs(t, err, fault.Diverged)
	require.Contains(t, fault.Next(err), "zodbrepl rejoin --data "+p.Data)
	res, err := f.Rejoin()
	require.NoError(t, err)
	require.EqualValues(t, 2, res.Only.Transactions)
	require.Equal(t, 1, res.Epoch)
	requireKept(t, res.Saved, before, f.Common)
	p.Step(2)
	_, err = p.Watch()
	require.NoError(t, err)
	p.RequireCurrent()
	p.RequireFreshIndex()
}

func TestAStandbyOfAMasterThatWasPutBackRejoins(t *testing.T) {
	p := restoretest.Following(t)
	p.Step(4)
	_, err := p.Watch()
	require.NoError(t, err)
	f := &restoretest.Failover{Pair: p, Former: p.Data}
	ends := f.EndsOf()
	// The master was recovered to an older moment.
	require.NoError(t, p.G.Close())
	require.NoError(t, os.Truncate(p.G.Path(), ends[len(ends)-3]))
	p.G, err = fixtures.Open(p.G.Path(), fixtures.Options{NoSync: true, Now: p.Now})
	require.NoError(t, err)
	restoretest.BackupUnrecorded(p)
	p.Ship()
	_, err = p.Watch()
	require.ErrorIs(t, err, fault.Diverged)
	before := restoretest.Read(t, p.Data)
	res, err := f.Rejoin()
	require.NoError(t, err)
	require.Equal(t, rejoin.Deltas, res.Way, "the end of the new full is in Data.fs")
	require.EqualValues(t, 2, res.Only.Transactions)
	requireKept(t, res.Saved, before, ends[len(ends)-3])
	p.Step(2)
	_, err = p.Watch()
	require.NoError(t, err)
	p.RequireCurrent()
}

// The master came back from an older snapshot, with its repository, and its target was begun anew: the numbers there
// were given again, to fewer entries than this standby has applied.
func TestAStandbyWhoseRepositoryWasBegunAnewRejoins(t *testing.T) {
	for _, c := range []struct {
		name  string
		since int // transactions of the master since it went back
		err   error
	}{{"with one commit", 1, nil}, {"and nothing was committed since", 0, fault.Gap}} {
		t.Run(c.name, func(t *testing.T) {
			p := restoretest.Following(t)
			earlier, err := os.ReadFile(p.G.Path())
			require.NoError(t, err)
			snapshot := p.Dir + "/snapshot"
			restoretest.CopyDir(t, string(p.Repo), snapshot)
			for range 3 {
				p.Step(1)
			}
			_, err = p.Watch()
			require.NoError(t, err)
			require.NoError(t, p.G.Close())
			require.NoError(t, os.WriteFile(p.G.Path(), earlier, 0o644))
			for _, dir := range []backend.Dir{p.Repo, p.Shipped} {
				require.NoError(t, os.RemoveAll(string(dir)))
				restoretest.CopyDir(t, snapshot, string(dir))
			}
			p.G, err = fixtures.Open(p.G.Path(), fixtures.Options{NoSync: true, Now: p.Now})
			require.NoError(t, err)
			p.Step(c.since)
			_, err = p.Watch()
			require.ErrorIs(t, err, fault.Gap)
			require.Contains(t, fault.Next(err), "zodbrepl rejoin")
			f := &restoretest.Failover{Pair: p, Former: p.Data}
			before := restoretest.Read(t, p.Data)
			res, err := f.Rejoin()
			require.ErrorIs(t, err, c.err)
			if c.err != nil {
				restoretest.RequireSame(t, before, restoretest.Read(t, p.Data))
				p.Step(1)
				res, err = f.Rejoin()
				require.NoError(t, err)
			}
			require.EqualValues(t, 3, res.Only.Transactions)
			requireKept(t, res.Saved, before, int64(len(earlier)))
			p.Step(4) // now the log has an entry of each number
			_, err = p.Watch()
			require.NoError(t, err)
			p.RequireCurrent()
		})
	}
}

// A promotion that died after its entry was created has won: the node is the master, though its state does not say so.
func TestAPromotionThatTheLogHasIsNotGivenUp(t *testing.T) {
	p := restoretest.Following(t)
	p.Kill("promote", "begun", 1)
	require.NotNil(t, p.State().Promoting)
	before := restoretest.Tree(t, filepath.Dir(p.Data))
	f := &restoretest.Failover{Pair: p, Former: p.Data}
	_, err := f.Rejoin()
	require.ErrorIs(t, err, fault.Refused)
	require.ErrorContains(t, err, "this node is the master")
	require.Contains(t, fault.Next(err), "zodbrepl promote --data "+p.Data)
	p.RequireUntouched(before)
	_, err = p.Promote()
	require.NoError(t, err)
	require.Equal(t, node.Promoted, p.State().Role)
}

// A promotion that died before any log knew of it is dropped when the node has left the history of the one that won.
func TestAPromotionThatLostIsDropped(t *testing.T) {
	p := restoretest.Following(t)
	winner := p.Node("winner", p.Shipped)
	_, err := winner.Watch()
	require.NoError(t, err)
	p.Step(2)
	_, err = p.Watch()
	require.NoError(t, err)
	p.Kill("promote", "promoting", 1)
	_, err = winner.Promote(func(o *standby.PromoteOptions) { o.NoDrain = true })
	require.NoError(t, err)
	winner.Write(1)
	winner.MustBackupInto(winner.Shipped)
	before := p.StandbyBytes()
	f := &restoretest.Failover{Pair: p, Former: p.Data}
	res, err := f.Rejoin()
	require.NoError(t, err)
	require.EqualValues(t, 2, res.Only.Transactions)
	requireKept(t, res.Saved, before, res.Common.Position)
	require.Nil(t, p.State().Promoting)
	f.Follow()
}
