package standby_test

import (
	"context"
	"io"
	"io/fs"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// counting is a place that counts what is asked of it.
type counting struct {
	backend.Dir
	mu    sync.Mutex
	lists int
	reads int // of entries
}

func (c *counting) List(ctx context.Context, dir string) ([]fs.DirEntry, error) {
	c.mu.Lock()
	c.lists++
	c.mu.Unlock()
	return c.Dir.List(ctx, dir)
}

func (c *counting) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if strings.HasPrefix(name, "log/") {
		c.mu.Lock()
		c.reads++
		c.mu.Unlock()
	}
	return c.Dir.Open(ctx, name)
}

// since returns the operations since the last call.
func (c *counting) since() (lists, reads int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer func() { c.lists, c.reads = 0, 0 }()
	return c.lists, c.reads
}

func TestAnIdleWatchReadsOneNameInEachInterval(t *testing.T) {
	p := restoretest.Following(t)
	src := &counting{Dir: p.Shipped}
	condition := func() string { return p.State().Condition.Name }
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() {
			_, err := standby.Watch(ctx, standby.WatchOptions{Source: src, Data: p.Data, Interval: 10 * time.Second})
			done <- err
		}()
		polls := func(n int) (lists, reads int) {
			time.Sleep(time.Duration(n) * 10 * time.Second)
			synctest.Wait()
			return src.since()
		}
		polls(1)
		lists, reads := polls(20)
		require.Zero(t, lists)
		require.LessOrEqual(t, reads, 20+3*3, "one for each poll, and once a minute a whole look")
		require.GreaterOrEqual(t, reads, 20)

		p.Step(1)
		polls(1)
		require.Equal(t, p.Newest(), p.State().Applied.Boundary)
		lists, _ = polls(1)
		require.Zero(t, lists)

		// An empty mount point has no next entry either.
		require.NoError(t, os.Rename(string(p.Shipped), string(p.Shipped)+".away"))
		require.NoError(t, os.Mkdir(string(p.Shipped), 0o755))
		polls(7)
		require.Equal(t, "gap", condition())
		require.NoError(t, os.Remove(string(p.Shipped)), "nothing was written there")
		require.NoError(t, os.Rename(string(p.Shipped)+".away", string(p.Shipped)))
		polls(1)
		require.Equal(t, node.ConditionCurrent, condition(), "it is found at the next poll")
		cancel()
		require.NoError(t, <-done)
	})
}

func TestCatchingUpReadsEachEntryOnceAndWritesOnce(t *testing.T) {
	p := restoretest.Following(t)
	behind := testkit.Size(20, 60)
	for range behind {
		p.Grow(1)
		p.Backup()
	}
	p.Ship()
	src, now := &counting{Dir: p.Shipped}, p.Now()
	points := make(map[string]int)
	ctx := crashpoint.With(t.Context(), func(point string) { points[point]++ })
	res, err := p.WatchIn(ctx, func(o *standby.WatchOptions) {
		o.Source, o.Now = src, func() time.Time { return now }
	})
	require.NoError(t, err)
	require.Equal(t, behind, res.Increments)
	require.Equal(t, map[string]int{"verified": 1, "intended": 1, "writing": 1, "appended": 1, "reached": 1}, points,
		"one write of Data.fs and two of its state, with their fsyncs, for all")
	p.RequireCurrent()
	lists, reads := src.since()
	require.LessOrEqual(t, lists, 3, "of the log, of what retention has removed, and of the journals")
	require.LessOrEqual(t, reads, behind+15)
}

func TestAStepIsBoundedInTimeAndBytes(t *testing.T) {
	const behind = 6
	for name, c := range map[string]struct {
		change func(p *restoretest.Pair, size int64) func(*standby.WatchOptions)
		steps  int
	}{
		"a second passes with each": {func(p *restoretest.Pair, _ int64) func(*standby.WatchOptions) {
			return func(o *standby.WatchOptions) { o.Now = p.Now }
		}, behind},
		"half of them fit": {func(p *restoretest.Pair, size int64) func(*standby.WatchOptions) {
			now := p.Now()
			return func(o *standby.WatchOptions) {
				o.Now, o.Spool = func() time.Time { return now }, int(size/2)
			}
		}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			p := restoretest.Following(t)
			before := p.G.Size()
			for range behind { // of the same size
				_, err := p.G.Commit("u", "d", fixtures.Record{OID: 7, Data: make([]byte, 1000)})
				require.NoError(t, err)
				p.Backup()
			}
			p.Ship()
			steps := 0
			ctx := crashpoint.With(t.Context(), func(point string) {
				if point == "reached" {
					steps++
				}
			})
			_, err := p.WatchIn(ctx, c.change(p, p.G.Size()-before))
			require.NoError(t, err)
			require.Equal(t, c.steps, steps)
			p.RequireCurrent()
		})
	}
}

func TestAJournalThatIsRepairedIsOfUseAgain(t *testing.T) {
	p := restoretest.Following(t)
	j := p.Journal()
	j.Commit(1)
	followLive(t, p, j)
	j.Commit(1)
	path := p.Shipped.Path(j.Name)
	whole, err := os.ReadFile(path)
	require.NoError(t, err)
	torn := append(whole[:len(whole)-100:len(whole)-100], make([]byte, 100)...)
	require.NoError(t, os.WriteFile(path, torn, 0o644))
	old := p.StandbyBytes()
	restoretest.Simulate(t, func(t *testing.T) {
		p.T = t
		w := p.Start(func(o *standby.WatchOptions) { o.Interval = 10 * time.Second })
		time.Sleep(5 * time.Minute)
		synctest.Wait()
		restoretest.RequireSame(t, old, p.StandbyBytes())
		require.LessOrEqual(t, w.Log.Count("a journal cannot be used"), 7)
		require.NoError(t, os.WriteFile(path, whole, 0o644))
		time.Sleep(2 * time.Minute)
		synctest.Wait()
		require.Equal(t, j.End(), p.State().Applied.Boundary.Boundary)
		require.NoError(t, w.Stop(t))
	})
}
