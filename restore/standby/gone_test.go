package standby_test

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// hanging is a place whose server is gone: from the moment that hangs is set no operation answers, whatever its
// context says.
type hanging struct {
	backend.Dir
	from  string // hangs when a name with this part is opened
	hangs atomic.Bool
	end   chan struct{}
}

func newHanging(t *testing.T, dir backend.Dir, from string) *hanging {
	h := &hanging{Dir: dir, from: from, end: make(chan struct{})}
	t.Cleanup(func() {
		close(h.end)
		synctest.Wait() // the operations that hung end before their directory is removed
	})
	return h
}

func (h *hanging) wait() {
	if h.hangs.Load() {
		<-h.end
	}
}

func (h *hanging) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if strings.Contains(name, h.from) {
		h.hangs.Store(true)
	}
	h.wait()
	return h.Dir.Open(ctx, name)
}

func (h *hanging) Create(ctx context.Context, name string, content []byte) error {
	h.wait()
	return h.Dir.Create(ctx, name, content)
}

func (h *hanging) Put(ctx context.Context, name string, r io.ReaderAt, size int64, p backend.Progress) (int64,
	error) {
	h.wait()
	return h.Dir.Put(ctx, name, r, size, p)
}

func TestAPlaceThatHangsKeepsNeitherTheLockNorAPromotion(t *testing.T) {
	for name, from := range map[string]string{"at once": "log/", "while an increment is read": ".deltafs"} {
		t.Run(name, restoretest.Simulated(func(t *testing.T) {
			p := restoretest.Following(t)
			at := p.Newest()
			p.Step(1)
			place := newHanging(t, p.Shipped, from)
			w := p.Start(func(o *standby.WatchOptions) { o.Source = place })
			require.Eventually(t, place.hangs.Load, restoretest.WaitLimit, restoretest.WaitTick)
			begun := time.Now()
			res, err := p.Promote(func(o *standby.PromoteOptions) {
				o.Source, o.DrainLimit = place, 200*time.Millisecond
			})
			require.NoError(t, err)
			require.Less(t, time.Since(begun), 2*time.Second)
			require.NoError(t, w.End(t), "the watch steps aside")
			require.NotEmpty(t, res.Undelivered)
			require.NotEmpty(t, res.Missing)
			require.Contains(t, res.Missing[0].Why, "could not be read completely within 200ms")
			require.Equal(t, at.Boundary, res.Boundary.Boundary)
			require.Equal(t, node.Promoted, p.State().Role)

			// The next backup that reaches a repository delivers it, and then the old master knows.
			p.Write(1)
			b := p.MustBackupInto(p.Shipped)
			require.Equal(t, "delta", b.Action)
			require.ErrorIs(t, restoretest.Carry(p.Repo, p.Shipped), fault.Refused)
		}))
	}
}

// readOnly is a place that cannot be changed.
type readOnly struct{ backend.Dir }

func (readOnly) Create(context.Context, string, []byte) error { return os.ErrPermission }

func (readOnly) Put(context.Context, string, io.ReaderAt, int64, backend.Progress) (int64, error) {
	return 0, os.ErrPermission
}

func TestAPlaceThatCannotBeWrittenIsDrainedAll(t *testing.T) {
	p := restoretest.Following(t)
	p.Step(1)
	p.Step(1)
	res, err := p.Promote(func(o *standby.PromoteOptions) { o.Source = readOnly{p.Shipped} })
	require.NoError(t, err)
	require.Equal(t, 2, res.Applied)
	require.Contains(t, res.Undelivered, "permission denied")
	require.False(t, res.Drained, "the old master may add to it")
	require.Equal(t, p.Newest().Boundary, res.Boundary.Boundary)
	require.Empty(t, res.Missing)
}

// The volume of the master is not mounted when its server starts: ZODB makes a new Data.fs, and a person backs that
// up.
func TestAMasterThatHasLostItsDataFsTakesNothingFromAStandby(t *testing.T) {
	for _, packed := range []bool{false, true} {
		p := restoretest.Following(t)
		p.Step(2)
		before := p.At[p.Newest().Boundary]
		kept := restoretest.Read(t, p.G.Path())
		require.NoError(t, p.G.Close())
		require.NoError(t, os.Remove(p.G.Path()))
		var err error
		p.G, err = fixtures.Create(p.G.Path(), fixtures.Options{NoSync: true, Now: p.Now})
		require.NoError(t, err)
		_, err = p.G.Commit("", "initial database creation", fixtures.Record{OID: 0, Data: []byte("root")})
		require.NoError(t, err)
		if packed {
			_, err = p.G.Commit("", "again", fixtures.Record{OID: 0, Data: []byte("root")})
			require.NoError(t, err)
			require.NoError(t, p.G.Pack(p.G.LastTID()))
		}
		restoretest.BackupUnrecorded(p)
		p.Ship()

		for range 2 {
			_, err = p.Watch()
			require.ErrorIs(t, err, fault.Diverged)
			require.ErrorContains(t, err, "does not have transaction "+restoretest.TIDs(t, p.Data)[0].String())
			require.Contains(t, fault.Next(err), "zodbrepl promote")
			restoretest.RequireSame(t, before, p.StandbyBytes())
			require.Equal(t, node.ConditionDiverged, p.State().Condition.Name)
		}
		lost := *p
		lost.Data = filepath.Join(restoretest.Mkdir(t, p.Dir, "lost"), "Data.fs")
		restoretest.CopyDir(t, filepath.Dir(p.Data), filepath.Join(p.Dir, "copy"))

		// The master gets its Data.fs back, and the standby follows it.
		shipped := backend.Dir(filepath.Join(p.Dir, "shipped before"))
		restoretest.CopyDir(t, string(p.Shipped), string(shipped))
		require.NoError(t, p.G.Close())
		require.NoError(t, os.WriteFile(p.G.Path(), kept, 0o644))
		p.G, err = fixtures.Open(p.G.Path(), fixtures.Options{NoSync: true, Now: p.Now})
		require.NoError(t, err)
		p.Step(1, restoretest.Replaced)
		_, err = p.Watch()
		require.NoError(t, err)
		p.RequireCurrent()

		// Or the standby is promoted, with all that it has.
		q := p.Node("promoted", shipped)
		require.NoError(t, os.RemoveAll(filepath.Dir(q.Data)))
		require.NoError(t, os.Rename(filepath.Join(p.Dir, "copy"), filepath.Dir(q.Data)))
		res, err := q.Promote()
		require.NoError(t, err)
		require.Equal(t, 1, res.Unapplied)
		require.False(t, res.Drained)
		restoretest.RequireSame(t, before, q.StandbyBytes())
		q.Write(1)
		require.Equal(t, "delta", q.MustBackupInto(shipped).Action)
		third := q.Node("third", shipped)
		_, err = third.Watch()
		require.NoError(t, err)
		restoretest.RequireSame(t, q.StandbyBytes(), third.StandbyBytes())
	}
}
