package incremental

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/testing/testkit"
)

// promote returns the world of a node that followed the repository up to an entry, and was promoted where this
// repository could not see it. It has a Data.fs of its own, and backs up into the same repository.
func (w *world) promote(at repository.Increment) (*world, func(*BackupOptions)) {
	w.t.Helper()
	return w.promoteTo(at, at.Entry.Epoch+1)
}

func (w *world) promoteTo(at repository.Increment, epoch int) (*world, func(*BackupOptions)) {
	w.t.Helper()
	zeros, err := repository.OpenLog(w.repo).Zeros(w.t.Context(), at.Entry.Ref())
	require.NoError(w.t, err)
	next := w.withData(chainUpTo(w.t, w.repo, at))
	return next, next.state(zeros, at.Boundary(), epoch)
}

// state is that of this world's node, which was promoted behind a boundary.
func (w *world) state(zeros history.Zeros, at repository.Boundary, epoch int) func(*BackupOptions) {
	w.t.Helper()
	var led []history.Ref
	for _, z := range zeros {
		if z.Epoch > 1 {
			led = append(led, z.Ref())
		}
	}
	host, err := os.Hostname()
	require.NoError(w.t, err)
	e := &history.Entry{Format: history.Format, Lineage: zeros[0].Lineage, Name: history.Name{Epoch: epoch},
		Previous: &at.Entry, Kind: history.Promoted, Host: host, Path: w.data, Node: uuid.NewString(),
		Created: w.now.Truncate(time.Second), Version: "test",
		Promotion: &history.Promotion{ID: uuid.NewString(), Boundary: &at.Boundary, Led: led}}
	_, err = e.Encode()
	require.NoError(w.t, err)
	zeros = append(slices.Clone(zeros), e)
	return func(o *BackupOptions) {
		o.Zeros = zeros
		o.Node = history.Node{ID: e.Node, Lineage: e.Lineage, Role: history.Master,
			Line: history.Line{At: e.Ref(), Turns: zeros.Turns()}}
	}
}

// withData returns a world with the same repository and clock, and a Data.fs of its own.
func (w *world) withData(raw []byte) *world {
	w.t.Helper()
	data := filepath.Join(w.t.TempDir(), "Data.fs")
	require.NoError(w.t, os.WriteFile(data, raw, 0o644))
	other := *w
	other.data = data
	var err error
	other.g, err = fixtures.Open(data, fixtures.Options{Now: func() time.Time { return other.now }, NoSync: true})
	require.NoError(w.t, err)
	w.t.Cleanup(func() { other.g.Close() })
	return &other
}

// chainUpTo returns the raw bytes up to the end of an increment.
func chainUpTo(t testing.TB, dir backend.Dir, last repository.Increment) []byte {
	t.Helper()
	repo, err := repository.Open(context.Background(), dir)
	require.NoError(t, err)
	chains, _, err := repo.Chains(context.Background())
	require.NoError(t, err)
	for _, c := range chains {
		if slices.ContainsFunc(c.Increments, func(i repository.Increment) bool { return i.File == last.File }) {
			return chainBytes(t, repo, c)[:last.End]
		}
	}
	require.Fail(t, "no such chain")
	return nil
}

func headOf(t testing.TB, dir backend.Dir) history.Epoch {
	t.Helper()
	s := repository.OpenLog(dir).Sight(context.Background(), history.Line{}, history.Hint{})
	require.NoError(t, s.Err)
	return s.Epochs[len(s.Epochs)-1]
}

// The old master's repository, which the promoted node backs up into: the promotion had the first two of four
// increments.
func TestAPromotedNodeDeliversItsPromotion(t *testing.T) {
	for _, stale := range []struct {
		name string
		do   func(w *world)
	}{
		{"of deltas", func(w *world) { w.grow(1); w.backup(); w.grow(1); w.backup() }},
		{"of a full and a delta", func(w *world) { w.grow(1); w.backup(full); w.grow(1); w.backup() }},
		{"that has no entry", func(w *world) { w.grow(1); require.True(t, w.dieAt("listed", 1)) }},
		{"that nobody listed", func(w *world) { w.grow(1); require.True(t, w.dieAt("named", 1)) }},
		{"there is none", func(w *world) {}},
	} {
		t.Run("with stale data "+stale.name, func(t *testing.T) {
			w := newWorld(t)
			w.grow(3)
			w.backup()
			w.grow(1)
			w.backup()
			last := incrementsOf(t, w.repo)[1]
			there := names(t, w.repo, "z")
			stale.do(w)
			late := slices.DeleteFunc(names(t, w.repo, "z"), func(f string) bool { return slices.Contains(there, f) })
			contents := make(map[string][]byte)
			for _, f := range late {
				contents[f], _ = os.ReadFile(w.repo.Path(f))
			}

			next, promoted := w.promote(last)
			res := next.backup(promoted)
			require.Equal(t, "none", res.Action)
			require.Equal(t, 2, res.Epoch)
			testkit.RequireSame(t, next.committed(), repozoRecovers(t, w.repo))
			repozoVerifies(t, w.repo)
			next.grow(2)
			res = next.backup(promoted)
			require.Equal(t, "delta", res.Action, res.Reason)
			next.whole()
			for f, content := range contents {
				got, err := os.ReadFile(w.repo.Path(f + durable.QuarantineSuffix))
				require.NoError(t, err, "nothing is removed")
				require.Equal(t, content, got)
			}
			v, err := verify.Repository(t.Context(), w.repo, verify.Options{})
			require.NoError(t, err)
			require.Empty(t, v.Unpublished)

			// The old master's next entry would follow what was closed.
			w.grow(1)
			w.now = next.now
			before := snapshot(t, w.repo)
			for _, with := range []func(*BackupOptions){func(*BackupOptions) {}, full, adopt, killOld} {
				_, err = w.try(with)
				require.ErrorIs(t, err, fault.Refused)
				require.Equal(t, 3, fault.ExitCode(err))
				require.ErrorContains(t, err, " was promoted (epoch 2 in")
				require.Contains(t, fault.Next(err), "zodbrepl rejoin")
				require.Equal(t, before, snapshot(t, w.repo))
				// The log tells the same as the hint.
				_ = os.Remove(w.repo.Path(layout.HintsDir + "/" + layout.OwnHint))
			}
		})
	}
}

func TestAPromotedNodeBeginsAnEmptyRepository(t *testing.T) {
	w := newWorld(t)
	w.grow(3)
	first := w.backup()
	next, promoted := w.promote(incrementsOf(t, w.repo)[0])
	next.repo = backend.Dir(t.TempDir())
	next.grow(1)
	res := next.backup(promoted)
	require.Equal(t, "full", res.Action)
	require.Equal(t, first.Lineage, res.Lineage)
	require.Equal(t, history.Name{Epoch: 2, Number: 1}, res.Entry.Name)
	next.whole()
	next.grow(1)
	require.Equal(t, "delta", next.backup(promoted).Action)
	next.whole()

	other := newWorld(t)
	other.now = w.now.AddDate(1, 0, 0)
	other.grow(2)
	other.backup()
	other.byRepozo()
	next.repo = other.repo
	_, err := next.try(promoted)
	require.ErrorIs(t, err, fault.Diverged, "nor does it add to another database's repository")
}

// The repository was not reachable while the second and the third epoch began.
func TestAPromotionIsDeliveredTwoPromotionsLater(t *testing.T) {
	w := newWorld(t)
	w.grow(3)
	w.backup()
	w.grow(1)
	w.backup()
	incs := incrementsOf(t, w.repo)
	second, promoted := w.promote(incs[0])
	second.repo = backend.Dir(t.TempDir())
	second.grow(1)
	res := second.backup(promoted)
	third, promoted := second.promote(incrementsOf(t, second.repo)[0])
	third.repo, third.now = w.repo, second.now
	third.grow(1)
	res = third.backup(promoted)
	require.Equal(t, 3, res.Epoch)
	require.Equal(t, "full", res.Action, "the increments of the second epoch are not here")
	third.whole()
	require.Equal(t, []string{incs[1].File + durable.QuarantineSuffix}, names(t, w.repo, durable.QuarantineSuffix))
	third.grow(1)
	require.Equal(t, "delta", third.backup(promoted).Action)
	third.whole()

	// The second node comes back.
	second.repo, second.now = w.repo, third.now
	before := snapshot(t, w.repo)
	second.grow(1)
	var o BackupOptions
	promoted(&o)
	_, err := second.try(func(b *BackupOptions) {
		b.Zeros, b.Node = o.Zeros[:2], o.Node
		b.Node.Line = history.Line{At: o.Zeros[1].Ref(), Turns: o.Zeros[:2].Turns()}
	})
	require.ErrorIs(t, err, fault.Refused)
	require.Equal(t, before, snapshot(t, w.repo))
}

// The clock of the promoted node is a year behind, and its increments were shipped here: repozo would take those of
// the old epoch for the newest. The next full has a later stamp than all of them.
func TestIncrementsOfAnOlderEpochWithLaterStamps(t *testing.T) {
	w := newWorld(t)
	w.grow(3)
	w.backup()
	next, promoted := w.promote(incrementsOf(t, w.repo)[0])
	next.backup(promoted) // it delivers the promotion
	elsewhere := *next
	elsewhere.repo = backend.Dir(t.TempDir())
	elsewhere.grow(1)
	_, err := elsewhere.try(promoted, at(w.now.AddDate(-1, 0, 0)))
	require.NoError(t, err)
	for _, name := range append(names(t, elsewhere.repo, "z"), names(t, elsewhere.repo, layout.DatExt)[0],
		incrementsOf(t, elsewhere.repo)[0].Entry.Name.Path()) {
		b, err := os.ReadFile(elsewhere.repo.Path(name))
		require.NoError(t, err)
		writeFile(t, w.repo.Path(name), string(b))
	}
	require.NotEqual(t, elsewhere.committed(), repozoRecovers(t, w.repo))
	res := next.backup(promoted)
	require.Equal(t, "full", res.Action)
	require.True(t, res.Unasked)
	elsewhere.repo = w.repo
	elsewhere.whole()
	require.Equal(t, "none", next.backup(promoted).Action)
}

func TestTwoPromotionsToOneEpochAreTwoHistories(t *testing.T) {
	w := newWorld(t)
	w.grow(3)
	w.backup()
	last := incrementsOf(t, w.repo)[0]
	one, first := w.promote(last)
	two, second := w.promote(last)
	one.grow(1)
	one.backup(first)
	before := snapshot(t, w.repo)
	two.grow(2)
	_, err := two.try(second)
	require.ErrorIs(t, err, fault.Diverged)
	require.Equal(t, 5, fault.ExitCode(err))
	require.Equal(t, before, snapshot(t, w.repo))
}

// append adds an entry to the log, as another command does.
func (w *world) append(k history.Kind, change func(*history.Entry)) {
	w.t.Helper()
	head := headOf(w.t, w.repo)
	log := repository.OpenLog(w.repo)
	r, err := log.Read(w.t.Context(), head.Head.Name)
	require.NoError(w.t, err)
	e := *r.Entry
	e.Name, e.Previous, e.Kind, e.Data, e.Offer = head.Head.Next(), &head.Head, k, nil, nil
	change(&e)
	_, won, err := log.Append(w.t.Context(), &e)
	require.NoError(w.t, err)
	require.True(w.t, won)
}

func TestAMasterThatHandsOverIsNotBackedUp(t *testing.T) {
	w := newWorld(t)
	w.grow(3)
	w.backup()
	w.grow(1)
	refused := func(want string) {
		t.Helper()
		before := snapshot(t, w.repo)
		for _, with := range []func(*BackupOptions){func(*BackupOptions) {}, full, adopt} {
			_, err := w.try(with)
			require.ErrorIs(t, err, fault.Refused)
			require.ErrorContains(t, err, want)
			require.Equal(t, before, snapshot(t, w.repo))
		}
	}
	offer := func(e *history.Entry) {
		e.Offer = &history.Offer{Successor: uuid.NewString(), SuccessorHost: "bms2", Acceptance: uuid.NewString(),
			Target: "/mnt/zodb"}
	}
	w.append(history.Offered, offer)
	refused("the role is offered")
	w.append(history.Withdrawn, func(*history.Entry) {})
	require.Equal(t, "delta", w.backup().Action)
	w.whole()
	w.grow(1)
	w.append(history.Offered, offer)
	w.append(history.Taken, func(e *history.Entry) {
		e.Host, e.Promotion = "bms2", &history.Promotion{ID: uuid.NewString()}
	})
	refused("bms2 has taken over as master")
}

// A promoted node that dies anywhere while it delivers its promotion has lost nothing, and repozo reads a state that
// was backed up at every moment.
func TestADeliveryThatDiesIsCompletedByTheNextRun(t *testing.T) {
	for k, deltas := range []bool{true, false} {
		for n := testkit.Size(1+4*k, 1); ; n += testkit.Size(8, 1) {
			w := newWorld(t)
			w.grow(3)
			w.backup()
			w.grow(1)
			w.backup()
			last := incrementsOf(t, w.repo)[1]
			states := [][]byte{w.committed()}
			for i := range 3 {
				w.grow(1)
				if i == 1 && !deltas {
					w.backup(full)
				} else {
					w.backup()
				}
				states = append(states, w.committed())
			}
			next, promoted := w.promote(last)
			next.grow(1)
			states = append(states, next.committed())
			died := next.dieAtNth(n, promoted)
			next.isOneOf(states)
			next.grow(1)
			require.Equal(t, "delta", next.backup(promoted).Action)
			next.whole()
			require.Len(t, names(t, w.repo, "z"+durable.QuarantineSuffix), 3)
			if !died {
				require.Greater(t, n, 10)
				break
			}
		}
	}
}
