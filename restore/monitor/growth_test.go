package monitor_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/restoretest"
)

// counting counts the entries of the log that are read.
type counting struct {
	backend.Dir
	read *atomic.Int64
}

func (c counting) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if strings.HasPrefix(name, history.Dir+"/") {
		c.read.Add(1)
	}
	return c.Dir.Open(ctx, name)
}

// grow adds deltas of a MiB to a master's repository, one every so often until now. It writes the log, whose last
// entry ends where Data.fs does, the .dat, and empty data files. The clock of the result shows that time.
func grow(t *testing.T, p *restoretest.Pair, count int, every time.Duration) context.Context {
	t.Helper()
	first := p.Clock.Truncate(time.Second).Add(every)
	log := repository.OpenLog(p.Repo)
	head := log.Sight(t.Context(), history.Line{}, history.Hint{}).Line().At
	r, _, err := log.NewestIncrement(t.Context(), head)
	require.NoError(t, err)
	e, data := *r.Entry, *r.Data
	_, err = p.G.Commit("", "", fixtures.Record{OID: 1 << 40, Data: make([]byte, count)})
	require.NoError(t, err)
	end, err := repository.BoundaryOf(bytes.NewReader(restoretest.Read(t, p.G.Path())), p.G.Size(), p.G.LastTID())
	require.NoError(t, err)
	dats, err := filepath.Glob(p.Repo.Path("*.dat"))
	require.NoError(t, err)
	dat := restoretest.Read(t, dats[0])
	for i := range count {
		at := e.Ref()
		e.Name, e.Previous, e.Kind, e.Data = at.Next(), &at, history.Delta, &data
		e.Created = first.Add(time.Duration(i) * every)
		data.File = string(repository.StampAt(e.Created)) + ".deltafsz"
		data.Start, data.StoredSize, data.Reason = data.Position, 1<<20, ""
		if data.Position++; i == count-1 {
			data.Boundary, data.FirstTID = end.Boundary, end.LastTID
		}
		data.ChainStored += data.StoredSize
		b, err := e.Encode()
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(p.Repo.Path(e.Name.Path()), b, 0o644))
		require.NoError(t, os.WriteFile(p.Repo.Path(data.File), nil, 0o644))
		dat = fmt.Appendf(dat, "%s %d %d %032d\n", data.File, data.Start, data.Position, 0)
	}
	require.NoError(t, os.WriteFile(dats[0], dat, 0o644))
	return clock.With(t.Context(), clock.Stopped(e.Created))
}

// copyOf returns what the status of a master tells of its own repository, and how many entries were read for that.
func copyOf(ctx context.Context, t *testing.T, p *restoretest.Pair) (monitor.Copy, int64) {
	t.Helper()
	src := counting{p.Repo, new(atomic.Int64)}
	s, err := readStatusIn(ctx, t, monitor.StatusOptions{Data: p.G.Path(),
		Places: []monitor.Place{{Source: src, Local: string(p.Repo)}}})
	require.NoError(t, err)
	require.Empty(t, s.Copies[0].Problem)
	return s.Copies[0], src.read.Load()
}

func TestAStatusTellsHowFastARepositoryGrows(t *testing.T) {
	for hours, daily := range map[int]int64{20: 0, 48: 24 << 20, 10 * 24: 24 << 20} {
		p := restoretest.NewPair(t)
		p.Step(1)
		c, _ := copyOf(grow(t, p, hours, time.Hour), t, p)
		if daily == 0 {
			require.Nil(t, c.Daily, "a day has its quiet hours")
			continue
		}
		require.InEpsilon(t, daily, *c.Daily, 0.03)
		require.InEpsilon(t, hours<<20, *c.Size, 0.01)
	}
}

func TestTheCostOfAStatusDoesNotGrowWithTheHistory(t *testing.T) {
	p := restoretest.NewPair(t)
	p.Step(1)
	c, few := copyOf(grow(t, p, 2100, time.Minute), t, p)
	require.InEpsilon(t, 1440<<20, *c.Daily, 0.01)
	require.Less(t, few, int64(50))
	p.SetClock(p.Clock.Add(2100 * time.Minute))
	_, more := copyOf(grow(t, p, 500, time.Minute), t, p)
	require.InDelta(t, few, more, 10)
	require.Less(t, more, int64(50))
}

func TestAForecastReachesAsFarAsItsHistoryAllows(t *testing.T) {
	now := time.Date(2024, 3, 8, 0, 0, 0, 0, time.UTC)
	week := now.AddDate(0, 0, -7)
	require.Equal(t, now.AddDate(0, 0, 21), monitor.FullAt(3<<30, 1<<30, week, now))
	require.Zero(t, monitor.FullAt(30<<30, 1<<30, week, now), "a week tells nothing about years")
	require.Zero(t, monitor.FullAt(3<<30, 0, week, now))
	require.Equal(t, now, monitor.FullAt(0, 1<<30, week, now))
}

func TestWhereRetentionIsAtWorkADiskMayNeverBeFull(t *testing.T) {
	p := restoretest.NewPair(t)
	p.Step(1)
	now := time.Now()
	require.False(t, repository.PrunedSince(p.Repo, now.Add(-time.Hour)))
	require.NoError(t, os.MkdirAll(p.Repo.Path("pruned"), 0o755))
	require.False(t, repository.PrunedSince(p.Repo, now.Add(-time.Hour)))
	require.NoError(t, os.WriteFile(p.Repo.Path("pruned/00001-0000000001_00001-0000000002"), nil, 0o644))
	require.True(t, repository.PrunedSince(p.Repo, now.Add(-time.Hour)))
	require.False(t, repository.PrunedSince(p.Repo, now.Add(time.Hour)))
}
