package standby_test

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

func TestAnIncrementThatCannotBeAppliedIsAConditionUntilItsCauseEnds(t *testing.T) {
	type pair = *restoretest.Pair
	type end = repository.Boundary
	for _, c := range []struct {
		name      string
		do        func(pair, end) // breaks the increment that ends there
		condition string
		code      int
		says      string
	}{
		{"an increment whose data is missing", func(p pair, b end) {
			require.NoError(p.T, os.Remove(p.DataFileOf(b)))
		}, "gap", 6, "is missing"},
		{"an increment that is missing before another", func(p pair, b end) { p.Step(1); p.Unship(b) }, "gap", 6,
			"is missing the next backup"},
		{"an increment that is cut", func(p pair, b end) {
			restoretest.Change(p.T, p.DataFileOf(b), func(b []byte) []byte { return b[:len(b)-1] })
		}, "bad-increment", 4, "increment"},
		{"an increment that is empty", func(p pair, b end) {
			restoretest.Change(p.T, p.DataFileOf(b), func([]byte) []byte { return nil })
		}, "bad-increment", 4, "is empty"},
		{"an increment that is too long", func(p pair, b end) {
			restoretest.Change(p.T, p.DataFileOf(b), func(b []byte) []byte { return append(b, b...) })
		}, "bad-increment", 4, "is longer than"},
		{"a symbolic link in the place of an increment", func(p pair, b end) {
			name := p.DataFileOf(b)
			require.NoError(p.T, os.Rename(name, name+".real"))
			require.NoError(p.T, os.Symlink(name+".real", name))
		}, "bad-increment", 4, "symbolic link"},
		{"an entry that is none", func(p pair, b end) {
			restoretest.Change(p.T, p.EntryFileOf(b), func(b []byte) []byte { return b[1:] })
		}, "bad-increment", 4, "not an entry"},
		{"an entry that does not follow the one that was applied", func(p pair, b end) {
			p.Step(1)
			p.Step(1) // the log shows a gap in the chain of hashes near its end by itself
			p.ChangeEntry(b, func(e *history.Entry) { e.Previous.SHA256[0]++ })
		}, "bad-increment", 4, "does not follow"},
		{"an entry that lies about the tail", func(p pair, b end) {
			p.ChangeEntry(b, func(e *history.Entry) { e.Data.EndHash[0]++ })
		}, "bad-increment", 4, "end hash does not match"},
		{"an entry that lies about the last tid", func(p pair, b end) {
			p.ChangeEntry(b, func(e *history.Entry) { e.Data.LastTID++ })
		}, "bad-increment", 4, "records"},
		{"an entry that lies about the number of transactions", func(p pair, b end) {
			p.ChangeEntry(b, func(e *history.Entry) { e.Data.Transactions = 77 })
		}, "bad-increment", 4, "77 transactions"},
		{"an entry that lies about the raw bytes", func(p pair, b end) {
			p.ChangeEntry(b, func(e *history.Entry) { e.Data.RawTreeSHA256[0]++ })
		}, "bad-increment", 4, "tree hash"},
		{"an entry that lies about the end", func(p pair, b end) {
			p.ChangeEntry(b, func(e *history.Entry) { e.Data.Position++ })
		}, "bad-increment", 4, "bytes instead of"},
		{"an entry that lies about the start", func(p pair, b end) {
			p.ChangeEntry(b, func(e *history.Entry) { e.Data.Start++ })
		}, "gap", 6, "Data.fs ends at"},
		{"an entry that lies about the start, and begins before", func(p pair, b end) {
			p.ChangeEntry(b, func(e *history.Entry) { e.Data.Start-- })
		}, "bad-increment", 4, "bytes instead of"},
		{"a source that is gone", func(p pair, _ end) { require.NoError(p.T, os.RemoveAll(string(p.Shipped))) },
			"source-unreadable", 1, "does not exist"},
		{"a source that is an empty directory", func(p pair, _ end) {
			require.NoError(p.T, os.RemoveAll(string(p.Shipped)))
			require.NoError(p.T, os.Mkdir(string(p.Shipped), 0o755))
		}, "gap", 6, "has no backups"},
	} {
		t.Run(c.name, restoretest.Simulated(func(t *testing.T) {
			p := restoretest.Following(t)
			old := p.StandbyBytes()
			bad := p.Step(2).Boundary
			c.do(p, bad)

			_, err := p.Watch()
			require.Error(t, err)
			require.Equal(t, c.code, fault.ExitCode(err), err)
			require.ErrorContains(t, err, c.says)
			require.NotEmpty(t, fault.Next(err), "no remedy: %v", err)
			restoretest.RequireSame(t, old, p.StandbyBytes())
			st := p.State()
			require.Nil(t, st.Next)
			require.Equal(t, c.condition, st.Condition.Name)
			require.NotEmpty(t, st.Condition.Next)
			require.False(t, st.Condition.Since.IsZero())

			w := p.Start()
			require.Eventually(t, func() bool { return w.Log.Count("not following") == 1 }, restoretest.WaitLimit,
				restoretest.WaitTick)
			time.Sleep(20 * time.Millisecond) // some polls
			synctest.Wait()
			require.Equal(t, c.condition, p.State().Condition.Name)
			require.Equal(t, 1, w.Log.Count("not following"), "once, not for every poll")
			restoretest.RequireSame(t, old, p.StandbyBytes())

			healthy := p.Node("healthy", backend.Dir(p.Dir+"/healthy"))
			require.NoError(t, restoretest.Carry(p.Repo, healthy.Shipped))
			if err := os.Rename(string(p.Shipped), string(p.Shipped)+".away"); err != nil {
				require.ErrorIs(t, err, fs.ErrNotExist)
			}
			require.NoError(t, os.Rename(string(healthy.Shipped), string(p.Shipped)))
			p.UntilApplied(p.Newest())
			require.LessOrEqual(t, w.Log.Count("not following"), 3, w.Log.Lines)
			require.NoError(t, w.Stop(t))
			p.RequireCurrent()
			p.RequireFreshIndex()
		}))
	}
}

// A damaged increment keeps a standby from what is behind it, but a full that was made since does not need it.
func TestAFullLeadsPastAnIncrementThatCannotBeApplied(t *testing.T) {
	for _, missing := range []bool{false, true} {
		p := restoretest.Following(t)
		bad := p.Step(1).Boundary
		p.Step(1)
		if missing {
			p.Unship(bad)
		} else {
			restoretest.Change(t, p.DataFileOf(bad), func(b []byte) []byte { return b[:10] })
		}
		_, err := p.Watch()
		require.Error(t, err)
		p.Step(1, restoretest.AsFull)
		p.Step(1)
		res, err := p.Watch()
		require.NoError(t, err)
		require.Equal(t, 2, res.Increments)
		p.RequireCurrent()
		p.RequireFreshIndex()
	}
}

func TestAnEmptySourceIsNamedBeforeThereIsAnything(t *testing.T) {
	p := restoretest.NewPair(t)
	_, err := p.Watch()
	require.ErrorIs(t, err, fault.Gap)
	require.Equal(t, "gap", p.State().Condition.Name)
	require.Contains(t, p.State().Condition.Next, "zodbrepl backup")
	require.Equal(t, node.Standby, p.State().Role)

	p.Step(1)
	_, err = p.Watch()
	require.NoError(t, err)
	p.RequireCurrent()
}

func TestNoDamagedBitIsEverApplied(t *testing.T) {
	for _, codec := range []string{"gzip", "none", "zstd"} {
		t.Run(codec, func(t *testing.T) {
			var p *restoretest.Pair
			var old, good []byte
			var src *memory
			begin := func() {
				p = restoretest.FollowingWith(t, codec)
				old = p.StandbyBytes()
				res := p.Step(1)
				var err error
				good, err = os.ReadFile(p.DataFileOf(res.Boundary))
				require.NoError(t, err)
				src = &memory{Dir: p.Shipped, name: res.File, n: -1}
			}
			begin()
			for i := 0; i < len(good); i += max(1, len(good)/testkit.Size(15, 150)) {
				src.b = clone(good)
				src.b[i] ^= 1 << (i % 8)
				res, err := p.Watch(func(o *standby.WatchOptions) { o.Source = src })
				if err == nil && codec == "gzip" { // a bit of a header from which no byte of Data.fs comes
					p.RequireCurrent()
					begin()
					continue
				}
				require.Zero(t, res.Increments)
				require.ErrorIs(t, err, fault.Corrupt, "byte %d", i)
				require.Equal(t, "bad-increment", res.State.Condition.Name)
				restoretest.RequireSame(t, old, p.StandbyBytes())
			}
			_, err := p.Watch()
			require.NoError(t, err)
			p.RequireCurrent()
		})
	}
}

func TestIncrementsBeforeABadOneAreApplied(t *testing.T) {
	p := restoretest.Following(t)
	p.Step(1)
	good := p.Step(1)
	bad := p.Step(1)
	p.Step(1)
	restoretest.Change(t, p.DataFileOf(bad.Boundary), func(b []byte) []byte { return b[:10] })
	now := p.Now()
	res, err := p.Watch(func(o *standby.WatchOptions) { o.Now = func() time.Time { return now } }) // in one step
	require.ErrorIs(t, err, fault.Corrupt)
	require.Equal(t, 2, res.Increments)
	require.Equal(t, good.Boundary, p.State().Applied.Boundary)
	p.RequireTrue()
}

// failingSource fails with a number that is different at each attempt.
type failingSource struct {
	backend.Place
	attempts atomic.Int64
	cause    atomic.Uintptr // a syscall.Errno
}

func (s *failingSource) Open(context.Context, string) (io.ReadCloser, error) {
	return nil, fmt.Errorf("attempt %d: %w", s.attempts.Add(1), syscall.Errno(s.cause.Load()))
}

func TestAProblemIsLoggedOnceThoughItsNumbersChange(t *testing.T) {
	restoretest.Simulated(func(t *testing.T) {
		p := restoretest.Following(t)
		source := &failingSource{Place: p.Shipped}
		source.cause.Store(uintptr(syscall.EIO))
		w := p.Start(func(o *standby.WatchOptions) { o.Source = source })
		poll := func() {
			before := source.attempts.Load()
			require.Eventually(t, func() bool { return source.attempts.Load() > before+20 }, restoretest.WaitLimit,
				restoretest.WaitTick)
		}
		poll()
		require.Equal(t, 1, w.Log.Count("not following"), w.Log.Lines)

		synctest.Wait() // between two polls
		source.cause.Store(uintptr(syscall.EACCES))
		poll()
		require.Equal(t, 2, w.Log.Count("not following"), "another cause is another problem")
		require.NoError(t, w.Stop(t))
	})(t)
}

func TestAConditionLastsThroughARewordedMessage(t *testing.T) {
	p := restoretest.Following(t)
	require.NoError(t, os.RemoveAll(string(p.Shipped)))
	_, err := p.Watch()
	require.Error(t, err)
	st := p.State()
	first := st.Condition
	st.Condition.Message = "as another release has worded it"
	require.NoError(t, st.Write(p.Data))

	_, err = p.Watch(func(o *standby.WatchOptions) { o.Now = func() time.Time { return first.Since.Add(time.Hour) } })
	require.Error(t, err)
	require.Equal(t, first, p.State().Condition)
}
