package standby_test

import (
	"log/slog"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// lateJournal is a standby that has applied another one's promotion, without the journal that the promoted one had.
type lateJournal struct {
	*restoretest.Pair
	promoted *restoretest.Pair
	path     string // of the journal in the source, where it is missing
	content  []byte
}

func newLateJournal(t *testing.T) lateJournal {
	p := restoretest.Following(t)
	l := lateJournal{Pair: p.Node("other", p.Shipped), promoted: p}
	_, err := l.Watch()
	require.NoError(t, err)
	j := p.Journal()
	j.Commit(2)
	followLive(t, p, j)
	_, err = p.Promote()
	require.NoError(t, err)
	l.path = p.Shipped.Path(j.Name)
	l.content = restoretest.Read(t, l.path)
	require.NoError(t, os.Remove(l.path))
	_, err = l.Watch()
	require.NoError(t, err)
	require.Equal(t, 2, l.State().Epoch())
	require.Less(t, l.State().Applied.Position, j.End().Position)
	return l
}

func (l lateJournal) arrive() { require.NoError(l.T, os.WriteFile(l.path, l.content, 0o644)) }

func (l lateJournal) requireCaughtUp() {
	restoretest.RequireSame(l.T, l.promoted.StandbyBytes(), l.StandbyBytes())
}

func TestAWatchThatIsKilledInALateJournalLosesNothing(t *testing.T) {
	points := []string{"verified", "intended", "writing", "appended", "reached"}
	for _, point := range restoretest.Sample(points, 2, 0) {
		t.Run(point, func(t *testing.T) {
			l := newLateJournal(t)
			l.arrive()
			l.Kill("watch", point, 1)
			l.RequireAllowed()
			_, err := l.Watch()
			require.NoError(t, err)
			l.requireCaughtUp()
		})
	}
}

func TestAPromotionTakesALateJournalAlong(t *testing.T) {
	l := newLateJournal(t)
	l.arrive()
	_, err := l.Promote(func(o *standby.PromoteOptions) { o.MostAdvanced = true })
	require.NoError(t, err)
	l.requireCaughtUp()
}

func TestALateJournalWithOtherCommitsThanThePromotedHostHadIsReportedAndNotApplied(t *testing.T) {
	l := newLateJournal(t)
	before := l.StandbyBytes()
	clone := l.Node("clone", l.Shipped)
	require.NoError(t, os.WriteFile(clone.Data, before, 0o644))
	clone.Write(9)
	_, end, ok := restoretest.WriteJournal(t, l.Repo, clone.Data, "", l.Shipped)
	require.True(t, ok)
	require.Greater(t, end.Position, l.promoted.State().Applied.Position)

	log := &restoretest.Records{}
	_, err := l.Watch(func(o *standby.WatchOptions) { o.Log = slog.New(log) })
	require.NoError(t, err)
	restoretest.RequireSame(t, before, l.StandbyBytes())
	require.Equal(t, 1, log.Count("differ from those of"), "%q", log.Lines)
}

func TestALateJournalThatIsRepairedIsOfUseAgain(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		l := newLateJournal(t)
		torn := slices.Clone(l.content)
		clear(torn[len(torn)-100:])
		require.NoError(t, os.WriteFile(l.path, torn, 0o644))
		w := l.Start(func(o *standby.WatchOptions) { o.Interval = 10 * time.Second })
		time.Sleep(5 * time.Minute)
		synctest.Wait()
		require.Less(t, len(l.StandbyBytes()), len(l.promoted.StandbyBytes()))
		l.arrive()
		time.Sleep(2 * time.Minute)
		synctest.Wait()
		l.requireCaughtUp()
		require.NoError(t, w.Stop(t))
	})
}
