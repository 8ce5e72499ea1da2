package standby_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// memory is a directory one of whose files is another: b in place of what is there, from the from-th time that it
// is opened, failing after n bytes unless n is negative.
type memory struct {
	backend.Dir
	name   string
	b      []byte
	n      int
	from   int
	opened int
	read   func() // called at each read
}

var errBroken = errors.New("the line is broken")

func (m *memory) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if name != m.name {
		return m.Dir.Open(ctx, name)
	}
	if m.opened++; m.opened < m.from {
		return m.Dir.Open(ctx, name)
	}
	b := m.b
	if b == nil {
		var err error
		if b, err = os.ReadFile(m.Path(name)); err != nil {
			return nil, err
		}
	}
	if m.n < 0 || m.n > len(b) {
		return io.NopCloser(&observed{bytes.NewReader(b), m.read}), nil
	}
	return io.NopCloser(&observed{io.MultiReader(bytes.NewReader(b[:m.n]), broken{}), m.read}), nil
}

type broken struct{}

func (broken) Read([]byte) (int, error) { return 0, errBroken }

type observed struct {
	r      io.Reader
	onRead func()
}

func (r *observed) Read(p []byte) (int, error) {
	if r.onRead != nil {
		r.onRead()
	}
	return r.r.Read(p[:min(len(p), 512)])
}

func TestASourceThatFailsIsNeitherBadNorAppliedInPart(t *testing.T) {
	for _, c := range []struct {
		name  string
		spool int // so that there is a second pass, when it is small
		from  int
		full  bool
	}{
		{"while a delta is verified", 0, 1, false},
		{"while a large delta is written", 1, 2, false},
		{"while a full is built", 0, 1, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := restoretest.Following(t)
			old := p.StandbyBytes()
			res := p.Step(3, func(o *incremental.BackupOptions) { o.Full = c.full })
			size := int(res.StoredSize)
			for n := 0; n < size; n += size/12 + 1 {
				src := &memory{Dir: p.Shipped, name: res.File, n: n, from: c.from}
				_, err := p.Watch(func(o *standby.WatchOptions) { o.Source, o.Spool = src, c.spool })
				require.ErrorIs(t, err, errBroken)
				require.Equal(t, "source-unreadable", p.State().Condition.Name)
				require.NotEmpty(t, fault.Next(err))
				restoretest.RequireSame(t, old, p.StandbyBytes())
				require.Nil(t, p.State().Next)
				require.NoFileExists(t, p.Data+node.StageExt)
			}
			_, err := p.Watch(func(o *standby.WatchOptions) { o.Spool = c.spool })
			require.NoError(t, err)
			p.RequireCurrent()
			p.RequireFreshIndex()
		})
	}
}

func TestBytesThatChangeBetweenTheTwoPassesAreNotKept(t *testing.T) {
	p := restoretest.Following(t)
	old := p.StandbyBytes()
	res := p.Step(3, restoretest.Uncompressed)
	good, err := os.ReadFile(p.Shipped.Path(res.File))
	require.NoError(t, err)
	for i := 0; i < len(good); i += len(good)/40 + 1 {
		bad := clone(good)
		bad[i] ^= 4
		src := &memory{Dir: p.Shipped, name: res.File, b: bad, n: -1, from: 2}
		_, err := p.Watch(func(o *standby.WatchOptions) { o.Source, o.Spool = src, 1 })
		require.ErrorIs(t, err, fault.Corrupt)
		require.Equal(t, 2, src.opened, "it was read twice")
		restoretest.RequireSame(t, old, p.StandbyBytes())
		require.Nil(t, p.State().Next)
		require.Equal(t, "bad-increment", p.State().Condition.Name)
	}
	_, err = p.Watch(func(o *standby.WatchOptions) { o.Spool = 1 })
	require.NoError(t, err)
	p.RequireCurrent()
}

func TestAFullDiskIsAConditionAndChangesNothing(t *testing.T) {
	for _, full := range []bool{false, true} {
		p := restoretest.Following(t)
		old := p.StandbyBytes()
		p.Step(40, func(o *incremental.BackupOptions) { o.Full = full })
		out, err := restoretest.Child{Do: "watch", Data: p.Data, Source: string(p.Shipped),
			MaxFile: uint64(len(old) + 5000)}.Command(t).CombinedOutput()
		require.Error(t, err)
		require.Contains(t, string(out), "file too large")
		restoretest.RequireSame(t, old, p.StandbyBytes())
		require.Nil(t, p.State().Next)
		require.Equal(t, "failed", p.State().Condition.Name)
		require.Contains(t, p.State().Condition.Next, "check the disk")
		require.NoFileExists(t, p.Data+node.StageExt)
		_, err = p.Watch()
		require.NoError(t, err)
		p.RequireCurrent()
		p.RequireFreshIndex()
	}
}

func TestAStateThatCannotBeWrittenIsNoDivergenceAndTheWatchContinues(t *testing.T) {
	for _, c := range []struct {
		point string
		full  bool
	}{{"verified", false}, {"intended", false}, {"appended", false}, {"staged", true}, {"intended", true},
		{"unindexed", true}, {"swapped", true}} {
		for _, fresh := range []bool{false, true} {
			name := "delta at " + c.point
			if c.full {
				name = "full at " + c.point
			}
			if fresh {
				name += ", the first"
				if !c.full {
					continue
				}
			}
			t.Run(name, restoretest.Simulated(func(t *testing.T) {
				p := restoretest.NewPair(t)
				if !fresh {
					p = restoretest.Following(t)
				}
				p.Step(2, func(o *incremental.BackupOptions) { o.Full = c.full })
				old, _ := os.ReadFile(p.Data)
				n := 0
				w := p.StartIn(crashpoint.With(t.Context(), func(point string) {
					if point == c.point && n < 3 {
						n++
						p.BlockState()
					}
				}))
				require.Eventually(t, func() bool {
					return w.Log.Count("not following") > 0 && w.Log.Count("not be recorded") > 0
				}, restoretest.WaitLimit, restoretest.WaitTick)
				if c.point == "verified" { // and the master learns of it
					require.Eventually(t, func() bool {
						all, _, err := repository.ReadStandbyStatuses(t.Context(), p.Shipped)
						return err == nil && len(all) == 1 && all[0].Condition == node.ConditionFailed
					}, restoretest.WaitLimit, restoretest.WaitTick)
				}
				if c.point != "swapped" {
					got, _ := os.ReadFile(p.Data)
					if !bytes.Equal(got, p.At[p.Newest().Boundary]) || !c.full {
						restoretest.RequireSame(t, old, got)
					}
				}
				require.Eventually(t, func() bool {
					p.FreeState()
					st, _, _ := node.ReadState(t.Context(), p.Data)
					return st.Applied.Boundary == p.Newest()
				}, restoretest.WaitLimit, restoretest.WaitTick)
				p.FreeState()
				p.UntilApplied(p.Newest())
				require.NoError(t, w.Stop(t))
				require.Zero(t, w.Log.Count("divergence"))
				p.RequireCurrent()
				p.RequireFreshIndex()
			}))
		}
	}
}

func TestAWatchThatIsStoppedEndsWithoutAnError(t *testing.T) {
	for _, c := range []struct {
		name string
		set  func(o *standby.WatchOptions, cancel func(), p *restoretest.Pair,
			res incremental.BackupResult) (hook func(point string))
	}{
		{"while it verifies", func(o *standby.WatchOptions, cancel func(), p *restoretest.Pair,
			res incremental.BackupResult) func(string) {
			n := 0
			o.Source = &memory{Dir: p.Shipped, name: res.File, n: -1, read: func() {
				if n++; n == 3 {
					cancel()
				}
			}}
			return func(string) {}
		}},
		{"between the intent and the first byte", func(o *standby.WatchOptions, cancel func(), p *restoretest.Pair,
			res incremental.BackupResult) func(string) {
			o.Spool = 1
			return func(point string) {
				if point == "intended" {
					cancel()
				}
			}
		}},
		{"while it writes", func(o *standby.WatchOptions, cancel func(), p *restoretest.Pair,
			res incremental.BackupResult) func(string) {
			o.Spool = 1
			return func(point string) {
				if point == "writing" {
					cancel()
				}
			}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := restoretest.Following(t)
			old := p.StandbyBytes()
			_, err := p.G.Commit("u", "large", fixtures.Record{OID: 9000,
				Data: bytes.Repeat([]byte("large "), 300<<10)})
			require.NoError(t, err)
			res := p.Step(1, restoretest.Uncompressed)
			for _, cause := range []error{nil, errors.New("a signal")} {
				ctx, cancel := context.WithCancelCause(context.Background())
				o := p.Options()
				o.Once = false
				hook := c.set(&o, func() { cancel(cause) }, p, res)
				_, err = standby.Watch(crashpoint.With(ctx, hook), o)
				require.NoError(t, err)
				restoretest.RequireSame(t, old, p.StandbyBytes())
				require.Nil(t, p.State().Next)
				p.RequireFreshIndex()
			}
			_, err = p.Watch()
			require.NoError(t, err)
			p.RequireCurrent()
		})
	}
}

func TestAWatchThatIsStoppedWhileTheIndexIsBuiltDoesNotBuildItThen(t *testing.T) {
	p := restoretest.Following(t)
	require.NoError(t, os.Remove(p.Data+".index"))
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	o := p.Options()
	o.Once = false
	_, err := standby.Watch(ctx, o)
	require.NoError(t, err)
	require.NoFileExists(t, p.Data+".index")
}

func TestAnIndexThatCannotBeWrittenIsReportedAtTheEnd(t *testing.T) {
	p := restoretest.Following(t)
	require.NoError(t, os.Remove(p.Data+".index"))
	w := p.Start()
	require.Eventually(t, func() bool { return w.Log.Count("current") > 0 }, restoretest.WaitLimit,
		restoretest.WaitTick)
	require.NoError(t, os.MkdirAll(filepath.Join(p.Data+".index", "x"), 0o755))
	require.ErrorContains(t, w.Stop(t), "index of")
	_, err := os.Stat(p.Data)
	require.NoError(t, err)
}
