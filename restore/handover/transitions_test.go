package handover_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/handover"
	"zodbrepl/restore/rejoin"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// Every command on a node of every role: it does its work (0), or refuses with its code and leaves Data.fs as it was.
func TestEachCommandInEachRole(t *testing.T) {
	promoted := func(w *twin) {
		_, err := w.b.Promote()
		require.NoError(w.T, err)
	}
	exchanged := func(w *twin) {
		w.exchange()
		w.write(1)
		w.sync()
	}
	commands := []struct {
		name string
		do   func(p, other *restoretest.Pair) error
	}{
		{"backup", func(p, _ *restoretest.Pair) error { _, err := p.BackupInto(p.Shipped); return err }},
		{"watch", func(p, _ *restoretest.Pair) error { _, err := p.Watch(); return err }},
		{"promote", func(p, _ *restoretest.Pair) error {
			_, err := p.Promote(func(o *standby.PromoteOptions) { o.Source = nil })
			return err
		}},
		{"handover", func(p, other *restoretest.Pair) error {
			o := restoretest.HandoverOptions(p.Data, p.Shipped, other.Shipped)
			o.Wait = time.Millisecond
			_, err := handover.Run(context.Background(), o)
			return err
		}},
		{"handover --cancel", func(p, other *restoretest.Pair) error {
			_, err := handover.Cancel(context.Background(),
				restoretest.HandoverOptions(p.Data, p.Shipped, other.Shipped))
			return err
		}},
		{"rejoin", func(p, other *restoretest.Pair) error {
			_, err := rejoin.Run(context.Background(), rejoin.Options{Data: p.Data, Source: other.Shipped, Now: p.Now})
			return err
		}},
	}
	for row, c := range []struct {
		role  string
		on    string // the node
		do    func(w *twin)
		codes [6]int // of the commands
	}{
		{"a master", "a", func(*twin) {}, [6]int{0, 3, 1, 1, 0, 3}},
		{"a standby", "b", func(*twin) {}, [6]int{3, 0, 0, 3, 3, 0}},
		{"a master that has offered", "a", func(w *twin) { w.killHandover("offer shipped") },
			[6]int{3, 3, 1, 1, 0, 6}},
		{"a node that has handed over", "a", exchanged, [6]int{3, 0, 0, 0, 3, 0}},
		{"a node that has taken over", "b", exchanged, [6]int{0, 3, 0, 6, 0, 3}},
		// What the other host has is older.
		{"a promoted node", "b", promoted, [6]int{0, 3, 0, 6, 0, 6}},
		{"a former master that knows", "a", func(w *twin) {
			promoted(w)
			w.b.Write(1)
			w.b.MustBackupInto(w.b.Shipped)
			require.NoError(w.T, restoretest.Carry(w.b.Shipped, w.a.Shipped))
		}, [6]int{3, 5, 1, 3, 0, 0}},
	} {
		for i, command := range commands {
			if !restoretest.Sampled(i, 3, row) {
				continue
			}
			t.Run(command.name+" on "+c.role, func(t *testing.T) {
				w := newTwin(t, t.TempDir(), false)
				w.willing()
				w.write(1)
				c.do(w)
				p, other := w.a, w.b
				if c.on == "b" {
					p, other = other, p
				}
				p.Clock = p.Clock.Add(time.Hour)
				before := p.StandbyBytes()
				err := command.do(p, other)
				require.Equal(t, c.codes[i], fault.ExitCode(err), "%v", err)
				if err != nil {
					require.NotEmpty(t, fault.Next(err), "%v", err)
					restoretest.RequireSame(t, before, p.StandbyBytes())
				}
			})
		}
	}
}

// A standby that has not heard of the last promotion, because nothing was written since, may take over all the same.
func TestAHandoverToAStandbyOfAnOlderEpoch(t *testing.T) {
	w := newTwin(t, t.TempDir(), true)
	third := w.Node("third", w.a.Shipped)
	_, err := third.Watch()
	require.NoError(t, err)
	w.exchange() // b is the master in epoch 2, and nothing was committed
	require.Equal(t, 1, third.State().Epoch())

	a := w.a
	w.a = third // the other one of the two that exchange
	w.exchange()
	require.Equal(t, 3, third.State().Epoch())
	w.write(1)
	w.sync()
	_, err = a.Watch()
	require.NoError(t, err)
	restoretest.RequireSame(t, third.StandbyBytes(), a.StandbyBytes())
	require.Len(t, a.State().Zeros, 3)
}

// The new master is lost, with transactions that were never shipped: the former master, which is its standby, is
// promoted. When the lost one comes back it is the stale one.
func TestAFormerMasterIsPromotedAgain(t *testing.T) {
	w := newTwin(t, t.TempDir(), false)
	w.write(1)
	w.exchange()
	w.write(1)
	w.sync()
	w.write(2)
	res, err := w.a.Promote()
	require.NoError(t, err)
	require.Equal(t, 3, res.Epoch)
	require.ErrorIs(t, restoretest.Carry(w.b.Shipped, w.a.Shipped), fault.Refused)
	_, err = w.b.BackupInto(w.b.Shipped)
	require.ErrorIs(t, err, fault.Refused)
	require.ErrorContains(t, err, "was promoted (epoch 3 in")
}

func TestAHandoverBringsTheLastBlobs(t *testing.T) {
	bothWays(t, func(t *testing.T, w *twin) {
		old, now := w.master, w.standby()
		g, err := fixtures.Open(old.Data, fixtures.Options{NoSync: true, Now: w.Now})
		require.NoError(t, err)
		restoretest.CommitBlobs(t, g, old.Blobs(), 5001, 5002)
		require.NoError(t, g.Close())
		run := w.accepting(now.WithBlobs)
		_, err = w.handOver(func(o *handover.Options) {
			o.Blobs.Directory, o.WaitForReport = old.Blobs(), restoretest.WaitLimit
		})
		require.NoError(t, err)
		w.taken(run)
		require.Len(t, now.NamedBlobs(), 2)
		now.RequireBlobs()
		require.Equal(t, old.Blobs(), old.State().Blobs.Directory, "watch brings the next ones there")
	})
}

func TestAHandoverWithoutTheBlobDirectoryIsRefusedWhenThereAreNewBlobs(t *testing.T) {
	bothWays(t, func(t *testing.T, w *twin) {
		g, err := fixtures.Open(w.master.Data, fixtures.Options{NoSync: true, Now: w.Now})
		require.NoError(t, err)
		restoretest.CommitBlobs(t, g, w.master.Blobs(), 5001)
		require.NoError(t, g.Close())
		run := w.accepting()
		_, err = w.handOver()
		require.ErrorIs(t, err, fault.Gap)
		require.Contains(t, fault.Next(err), "--blobs")
		require.Equal(t, 1, w.masters())
		_, err = w.handOver(func(o *handover.Options) { o.Blobs.None, o.WaitForReport = true, restoretest.WaitLimit })
		require.NoError(t, err)
		w.taken(run)
	})
}
