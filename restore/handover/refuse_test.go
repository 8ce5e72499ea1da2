package handover_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/handover"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

func TestAHandoverIsRefusedAndChangesNothing(t *testing.T) {
	for _, c := range []struct {
		name string
		do   func(*testing.T, *twin, *handover.Options)
		code int
		says string
		next string
	}{
		{"while a server holds the lock", func(t *testing.T, w *twin, _ *handover.Options) { w.master.HoldLock(t) }, 3,
			"is in use by process", "stop the ZEO server"},
		{"on a standby", func(_ *testing.T, w *twin, o *handover.Options) { o.Data = w.standby().Data }, 3,
			"is a standby", "on the master"},
		{"when the repository is of another master", func(t *testing.T, _ *twin, o *handover.Options) {
			o.Repository = backend.Dir(t.TempDir())
		}, 6, "has no backup of", "specify the repository"},
		{"when the place cannot be read", func(t *testing.T, w *twin, _ *handover.Options) {
			require.NoError(t, os.RemoveAll(string(w.standby().Shipped)))
		}, 1, "cannot be read", "check the path"},
		{"when no standby has answered", func(t *testing.T, w *twin, _ *handover.Options) {
			require.NoError(t, os.RemoveAll(w.standby().Shipped.Path("standby")))
		}, 6, "no standby at", "--accept-handover"},
		{"when the standby was not told to accept", func(_ *testing.T, w *twin, _ *handover.Options) {
			w.reports(func(a *repository.StandbyStatus) { a.Acceptance = "" })
		}, 6, "was not started with --accept-handover", "--accept-handover"},
		{"when the standby does not follow", func(_ *testing.T, w *twin, _ *handover.Options) {
			w.reports(func(a *repository.StandbyStatus) { a.Condition = "gap" })
		}, 6, "condition gap", "zodbrepl status"},
		{"when the standby is of another database", func(_ *testing.T, w *twin, _ *handover.Options) {
			w.reports(func(a *repository.StandbyStatus) { a.Lineage = "another" })
		}, 6, "follows another database", ""},
		{"when another host was promoted", func(t *testing.T, w *twin, _ *handover.Options) {
			_, err := w.standby().Promote()
			require.NoError(t, err)
		}, 3, "was promoted (epoch 2 in", "stop the ZEO server"},
		{"when a promotion has not ended", func(_ *testing.T, w *twin, _ *handover.Options) {
			w.standby().Kill("promote", "closed", 1)
		}, 3, "nobody is the master", "zodbrepl promote"},
		{"when two would take over", func(_ *testing.T, w *twin, _ *handover.Options) {
			w.reports(func(a *repository.StandbyStatus) { a.Node, a.Host = uuid.NewString(), "bms3" })
		}, 6, "2 standbys", "--standby HOST"},
		{"when the one that was asked for is another", func(_ *testing.T, _ *twin, o *handover.Options) {
			o.Standby = "bms9"
		}, 6, "not the host given with --standby", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newTwin(t, t.TempDir(), false)
			w.willing()
			w.write(1)
			o := w.options()
			c.do(t, w, &o)
			for _, o.DryRun = range []bool{true, false} {
				before := restoretest.Tree(t, w.Dir)
				_, err := handover.Run(context.Background(), o)
				require.Error(t, err)
				require.Equal(t, c.code, fault.ExitCode(err), err)
				require.ErrorContains(t, err, c.says)
				require.Contains(t, fault.Next(err), c.next)
				require.NotEmpty(t, fault.Kept(err))
				require.Equal(t, before, restoretest.Tree(t, w.Dir))
			}
		})
	}
}

// reports writes a status as that of the standby that accepts, changed.
func (w *twin) reports(change func(*repository.StandbyStatus)) {
	a := node.StandbyStatusOf(w.standby().State(), w.accepted().Acceptance)
	change(&a)
	require.NoError(w.T, repository.WriteStandbyStatus(context.Background(), w.standby().Shipped, a))
}

func TestOfTwoStandbysOnOneHostThePathChooses(t *testing.T) {
	w := newTwin(t, t.TempDir(), false)
	w.willing()
	w.reports(func(a *repository.StandbyStatus) { a.Node, a.Data = uuid.NewString(), "/srv/other/Data.fs" })
	st := w.standby().State()
	_, err := w.handOver(func(o *handover.Options) { o.DryRun, o.Standby = true, st.Host })
	require.ErrorContains(t, err, "2 standbys")
	_, err = w.handOver(func(o *handover.Options) { o.DryRun, o.Standby = true, st.Host+":"+st.Data })
	require.NoError(t, err)
}

func TestADryRunOfAHandoverNamesTheSuccessorAndChangesNothing(t *testing.T) {
	w := newTwin(t, t.TempDir(), false)
	w.willing()
	w.write(1)
	before := restoretest.Tree(t, w.Dir)
	res, err := w.handOver(func(o *handover.Options) { o.DryRun = true })
	require.NoError(t, err)
	require.Equal(t, "possible", res.State)
	require.Equal(t, w.standby().State().Host, res.Successor)
	require.Equal(t, w.last(), res.LastTID)
	require.Equal(t, 2, res.Epoch)
	require.Equal(t, before, restoretest.Tree(t, w.Dir))
}

// Of two standbys that follow one repository, only the one that was chosen takes over; the other follows it.
func TestOnlyTheChosenStandbyTakesOver(t *testing.T) {
	w := newTwin(t, t.TempDir(), false)
	third := w.Node("third", w.b.Shipped)
	_, err := third.Watch()
	require.NoError(t, err)
	w.write(1)
	other := third.Start(func(o *standby.WatchOptions) {
		o.AcceptHandover, o.Now = true, w.b.Now
		o.Source = &restoretest.StatusRecorder{Place: w.b.Shipped, Sent: restoretest.RefuseStatus}
	})
	w.exchange()
	w.write(1)
	w.sync()
	third.UntilApplied(w.Newest())
	require.NoError(t, other.Stop(t))
	restoretest.RequireSame(t, w.b.StandbyBytes(), third.StandbyBytes())
	require.Equal(t, 2, third.State().Epoch())
}

// A promoted node whose repository could not be reached hands over as well: its backup delivers the promotion.
func TestAPromotedNodeThatNobodyKnowsHandsOver(t *testing.T) {
	w := newTwin(t, t.TempDir(), false)
	third := w.Node("third", w.a.Shipped)
	res, err := w.b.Promote(func(o *standby.PromoteOptions) { o.Source = nil })
	require.NoError(t, err)
	require.NotEmpty(t, res.Undelivered)
	w.master, w.a = w.b, third // the former master is lost
	require.NoError(t, os.MkdirAll(filepath.Dir(third.Data), 0o755))
	_, err = third.Watch()
	require.NoError(t, err)
	w.write(1)
	w.exchange()
	require.Equal(t, 3, third.State().Epoch())
}
