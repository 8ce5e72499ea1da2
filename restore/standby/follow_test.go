package standby_test

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

func TestAStandbyFollowsStepByStep(t *testing.T) {
	p := restoretest.NewPair(t)
	for i, step := range []struct {
		name    string
		do      func()
		applied int
	}{
		{"the first full", func() { p.Step(5) }, 1},
		{"a delta", func() { p.Step(1) }, 1},
		{"several deltas at once", func() { p.Step(2); p.Step(1); p.Step(4) }, 3},
		{"nothing new", func() {}, 0},
		{"a delta that is not compressed", func() { p.Step(2, restoretest.Uncompressed) }, 1},
		{"a full that was asked for", func() { p.Step(1, restoretest.AsFull) }, 1},
		{"a full after a pack", func() { require.NoError(t, p.G.Pack(p.G.LastTID())); p.Step(1) }, 1},
		{"a full and deltas behind it", func() { p.Step(1, restoretest.AsFull); p.Step(1); p.Step(1) }, 3},
		{"deltas in a chain that is over", func() { p.Step(1); p.Step(1, restoretest.AsFull); p.Step(1) }, 3},
		{"an aborted transaction on the master", func() {
			txn := p.G.BeginRandom(p.Rng, 2, 300)
			require.NoError(t, txn.Vote())
			p.Backup()
			require.NoError(t, txn.Abort())
			p.Step(1)
		}, 1},
		{"a transaction in flight on the master", func() {
			p.Grow(1)
			txn := p.G.BeginRandom(p.Rng, 2, 300)
			require.NoError(t, txn.Vote())
			p.Backup()
			p.Ship()
			_, err := txn.Finish()
			require.NoError(t, err)
		}, 1},
		{"what was in flight", func() { p.Backup(); p.Ship() }, 1},
	} {
		step.do()
		res, err := p.Watch()
		require.NoError(t, err, step.name)
		require.Equal(t, step.applied, res.Increments, "%d: %s", i, step.name)
		p.RequireCurrent()
		p.RequireFreshIndex()
		f, c, err := filestorage.Open(p.Data)
		require.NoError(t, err)
		ext, err := f.Committed(context.Background(), filestorage.MagicSize)
		require.NoError(t, err)
		require.EqualValues(t, len(p.StandbyBytes()), ext.End, "it ends on a commit boundary")
		require.Equal(t, ext.Last, p.State().Applied.LastTID)
		require.NoError(t, c.Close())
		v, _ := standby.Look(t.Context(), p.Shipped, p.State())
		require.Equal(t, history.Current, v.Rule)
	}
}

func TestADatabaseOfOnlyTheMagicIsFollowed(t *testing.T) {
	p := restoretest.NewPair(t)
	p.Step(0)
	_, err := p.Watch()
	require.NoError(t, err)
	p.RequireCurrent()
	p.Step(1)
	_, err = p.Watch()
	require.NoError(t, err)
	p.RequireCurrent()
}

func TestTheStateHasAbsolutePaths(t *testing.T) {
	p := restoretest.NewPair(t)
	p.Step(1)
	t.Chdir(p.Dir)
	p.Data, p.Shipped = filepath.Join("standby", "Data.fs"), "shipped"
	status := &restoretest.StatusRecorder{Place: p.Shipped}
	_, err := p.Watch(func(o *standby.WatchOptions) { o.Source = status })
	require.NoError(t, err)
	require.Equal(t, filepath.Join(p.Dir, "shipped"), p.State().Source)
	require.Equal(t, filepath.Join(p.Dir, "standby", "Data.fs"), status.Statuses[0].Data)

	// Another directory, and nothing new in it.
	require.NoError(t, os.Rename("shipped", "moved"))
	p.Shipped = "moved"
	_, err = p.Watch()
	require.NoError(t, err)
	require.Equal(t, filepath.Join(p.Dir, "moved"), p.State().Source)
}

func TestTheTimeOfAnIncrementIsWhenItWasApplied(t *testing.T) {
	p := restoretest.NewPair(t)
	p.Step(1)
	var intended node.State
	_, err := p.WatchIn(crashpoint.With(t.Context(), func(point string) {
		if point == "swapped" {
			intended = p.State()
		}
	}))
	require.NoError(t, err)
	require.True(t, p.State().Applied.Time.After(intended.Next.Time))
}

func TestAReaderKeepsTheFileThatItHasOpen(t *testing.T) {
	p := restoretest.Following(t)
	require.NoError(t, os.Chmod(p.Data, 0o640))
	old := p.StandbyBytes()
	reader, err := os.Open(p.Data)
	require.NoError(t, err)
	defer reader.Close()
	head := make([]byte, 100)
	_, err = io.ReadFull(reader, head)
	require.NoError(t, err)

	require.NoError(t, p.G.Pack(p.G.LastTID()))
	p.Step(1)
	_, err = p.WatchIn(crashpoint.With(t.Context(), func(point string) {
		if point == "unindexed" {
			require.NoFileExists(t, p.Data+".index", "an index must not meet another file")
			restoretest.RequireSame(t, old, p.StandbyBytes())
		}
	}))
	require.NoError(t, err)
	p.RequireCurrent()
	rest, err := io.ReadAll(reader)
	require.NoError(t, err)
	restoretest.RequireSame(t, old, append(head, rest...))
	fi, err := os.Stat(p.Data)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o640), fi.Mode().Perm())
}

func TestARunningWatchHoldsTheLockAndLeavesAnIndex(t *testing.T) {
	p := restoretest.NewPair(t)
	p.Step(2)
	w := p.Start(func(o *standby.WatchOptions) { o.Hint = string(p.Shipped) })
	p.UntilApplied(p.Newest())
	pid, held, err := filestorage.LockHolder(p.Data)
	require.NoError(t, err)
	require.True(t, held)
	require.Equal(t, os.Getpid(), pid)
	f, c, err := filestorage.Open(p.Data)
	require.NoError(t, err)
	_, err = f.Committed(context.Background(), filestorage.MagicSize)
	require.NoError(t, err)
	require.NoError(t, c.Close())

	for range 3 {
		p.Step(2)
		p.UntilApplied(p.Newest())
	}
	require.NoFileExists(t, p.Data+".index")
	require.NoError(t, w.Stop(t))
	p.RequireCurrent()
	p.RequireFreshIndex()
	require.Equal(t, 4, w.Res.Increments)
	_, held, err = filestorage.LockHolder(p.Data)
	require.NoError(t, err)
	require.False(t, held)
}

func TestANewEntryInALocalDirectoryEndsThePause(t *testing.T) {
	p := restoretest.Following(t)
	w := p.Start(func(o *standby.WatchOptions) { o.Hint, o.Interval = string(p.Shipped), 1<<40 })
	require.Eventually(t, func() bool { return w.Log.Count("current") > 0 }, restoretest.WaitLimit,
		restoretest.WaitTick)
	// A watch waits only briefly for its subscription to events, so the first entries may come before it.
	for before, end := p.Newest(), time.Now().Add(restoretest.WaitLimit); p.State().Applied.Boundary == before; {
		require.True(t, time.Now().Before(end), "no entry has ended the pause")
		p.Step(1)
		time.Sleep(50 * time.Millisecond)
	}
	p.UntilApplied(p.Newest())
	require.NoError(t, w.Stop(t))
}

func TestTheStandbyStatusIsSentAgainUntilItArrives(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		p := restoretest.Following(t)
		sent := make(chan repository.StandbyStatus, 100)
		fails := 3
		w := p.Start(func(o *standby.WatchOptions) {
			o.Source = &restoretest.StatusRecorder{Place: p.Shipped, Sent: func(a repository.StandbyStatus) error {
				if fails--; fails >= 0 {
					return io.ErrClosedPipe
				}
				sent <- a
				return nil
			}}
		})
		a := <-sent
		require.Equal(t, p.Newest(), a.Boundary)
		require.Equal(t, "current", a.Condition)
		p.Step(1)
		b := <-sent
		require.Equal(t, p.Newest(), b.Boundary, "sent once for each change")
		require.NoError(t, w.Stop(t))
		require.Equal(t, 1, w.Log.Count("its status cannot be written"), "not at each poll")
	})
}

// A copy of a standby begins with its state, and must not speak for it.
func TestACloneGetsAnIDOfItsOwn(t *testing.T) {
	p := restoretest.Following(t)
	first := p.State().Node
	clone := p.Node("clone", p.Shipped)
	restoretest.CopyDir(t, filepath.Dir(p.Data), filepath.Join(p.Dir, "copied"))
	require.NoError(t, os.Remove(filepath.Dir(clone.Data)))
	require.NoError(t, os.Rename(filepath.Join(p.Dir, "copied"), filepath.Dir(clone.Data)))
	_, err := clone.Watch()
	require.NoError(t, err)
	require.NotEqual(t, first, clone.State().Node)
	statuses, problems, err := repository.ReadStandbyStatuses(t.Context(), p.Shipped)
	require.NoError(t, err)
	require.Empty(t, problems)
	require.Len(t, statuses, 2)
}

// A clone with the same host name and path has the id of the original. Neither may hide the lag of the other.
func TestTwoHostsOfOneNameAreReported(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		p := restoretest.Following(t)
		id := p.State().Node
		status := func() repository.StandbyStatus {
			a, err := repository.ReadStandbyStatus(t.Context(), p.Shipped, id)
			require.NoError(t, err)
			return a
		}
		// What is there when a watch begins may be its own, and so may be what is older: the place was put back.
		clone := status()
		clone.Updated = time.Now().Add(time.Hour)
		require.NoError(t, repository.WriteStandbyStatus(t.Context(), p.Shipped, clone))
		w := p.Start()
		for _, since := range []time.Duration{-time.Hour, time.Hour} {
			p.Step(1)
			require.Eventually(t, func() bool { return status().Entry == p.Newest().Entry }, restoretest.WaitLimit,
				time.Millisecond)
			require.Equal(t, node.ConditionCurrent, status().Condition)
			clone.Updated = time.Now().Add(since)
			require.NoError(t, repository.WriteStandbyStatus(t.Context(), p.Shipped, clone))
		}
		p.Step(1)
		require.Eventually(t, func() bool { return status().Entry == p.Newest().Entry }, restoretest.WaitLimit,
			time.Millisecond)
		require.Equal(t, node.ConditionSameName, status().Condition)
		require.Equal(t, p.Newest(), p.State().Applied.Boundary, "it follows all the same")
		require.NoError(t, w.Stop(t))
		require.Equal(t, 1, w.Log.Count("cannot distinguish two standbys"))

		w = p.Start()
		require.Eventually(t, func() bool { return status().Condition == node.ConditionCurrent },
			restoretest.WaitLimit, time.Millisecond)
		require.NoError(t, w.Stop(t))
	})
}

// Nobody followed for a while: the standby is current only since it has caught up.
func TestCurrentSinceBeginsAnewAfterAnOutage(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		p := restoretest.Following(t)
		before := p.State().Condition
		_, err := p.Watch()
		require.NoError(t, err)
		require.Equal(t, before, p.State().Condition, "nothing came meanwhile")
		p.Step(1)
		caughtUp := p.Forward(time.Hour)
		w := p.Start(func(o *standby.WatchOptions) { o.Now = p.Now })
		synctest.Wait() // the next increment comes after the poll that has caught up
		require.Equal(t, 1, w.Log.Count("current"))
		since := p.State().Condition.Since
		require.False(t, since.Before(caughtUp))
		p.Step(1)
		p.UntilApplied(p.Newest())
		require.Equal(t, since, p.State().Condition.Since, "it follows all the time")
		require.NoError(t, w.Stop(t))
	})
}
