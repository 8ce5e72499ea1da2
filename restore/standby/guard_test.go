package standby_test

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

func TestTheGuardRefusesAndChangesNothing(t *testing.T) {
	flip := func(at int64) func(*testing.T, *restoretest.Pair) {
		return func(t *testing.T, p *restoretest.Pair) {
			restoretest.Change(t, p.Data, func(b []byte) []byte {
				i := at
				if i < 0 {
					i += int64(len(b))
				}
				b[i] ^= 0x10
				return b
			})
		}
	}
	for _, c := range []struct {
		name    string
		do      func(*testing.T, *restoretest.Pair)
		options func(*standby.WatchOptions)
		find    node.Resolver
		kind    error
		code    int
		says    string
		next    string
	}{
		{name: "a node that was promoted", do: func(t *testing.T, p *restoretest.Pair) {
			_, err := standby.Promote(context.Background(), standby.PromoteOptions{Data: p.Data})
			require.NoError(t, err)
		}, kind: fault.Refused, code: 3, says: "this node is a master", next: "start its backups"},
		{name: "a promotion that waits", do: func(t *testing.T, p *restoretest.Pair) {
			l, err := node.AnnouncePromotion(t.Context(), p.Data)
			require.NoError(t, err)
			t.Cleanup(func() { l.Close() })
		}, kind: fault.Refused, code: 3, says: "is being promoted", next: "zodbrepl status"},
		{name: "a server that has the file open", do: func(t *testing.T, p *restoretest.Pair) { p.HoldLock(t) },
			kind: fault.Refused, code: 3, says: "is in use by process", next: "ps -p"},
		{name: "a file that was cut", do: func(t *testing.T, p *restoretest.Pair) {
			restoretest.Change(t, p.Data, func(b []byte) []byte { return b[:len(b)-1] })
		}, kind: fault.Diverged, code: 5, says: "it has only", next: "zodbrepl rejoin"},
		{name: "a file of one byte less than the magic", do: func(t *testing.T, p *restoretest.Pair) {
			restoretest.Change(t, p.Data, func(b []byte) []byte { return b[:3] })
		}, kind: fault.Diverged, code: 5, says: "begins with", next: "zodbrepl rejoin"},
		{name: "a file that was emptied", do: func(t *testing.T, p *restoretest.Pair) {
			restoretest.Change(t, p.Data, func([]byte) []byte { return nil })
		}, kind: fault.Diverged, code: 5, says: "missing or empty", next: "zodbrepl rejoin"},
		{name: "a file that is something else", do: func(t *testing.T, p *restoretest.Pair) {
			restoretest.Change(t, p.Data, func([]byte) []byte { return []byte("something else") })
		}, kind: fault.Diverged, code: 5, says: "begins with", next: "zodbrepl rejoin"},
		{name: "a file that is gone", do: func(t *testing.T, p *restoretest.Pair) {
			require.NoError(t, os.Remove(p.Data))
		},
			kind: fault.Diverged, code: 5, says: "missing or empty", next: "zodbrepl rejoin"},
		{name: "a transaction of another process", do: func(t *testing.T, p *restoretest.Pair) {
			g, err := fixtures.Open(p.Data, fixtures.Options{})
			require.NoError(t, err)
			_, err = g.Commit("x", "y", fixtures.Record{OID: 1, Data: []byte("z")})
			require.NoError(t, err)
			require.NoError(t, g.Close())
		}, kind: fault.Diverged, code: 5, says: "zodbrepl did not apply", next: "zodbrepl rejoin"},
		{name: "a byte behind the position", do: func(t *testing.T, p *restoretest.Pair) {
			restoretest.Change(t, p.Data, func(b []byte) []byte { return append(b, 0) })
		}, kind: fault.Diverged, code: 5, says: "it has 1 bytes after", next: "zodbrepl rejoin"},
		{name: "a byte changed before the position", do: flip(-20), kind: fault.Diverged, code: 5,
			says: "are not those that were applied", next: "zodbrepl rejoin"},
		{name: "a byte changed further before", do: flip(50), kind: fault.Diverged, code: 5,
			says: "are not those that were applied", next: "zodbrepl rejoin"},
		{name: "another Data.fs in its place", do: func(t *testing.T, p *restoretest.Pair) {
			b := fixtures.Plain()
			require.NoError(t, os.WriteFile(p.Data, b, 0o644))
		}, kind: fault.Diverged, code: 5, says: "does not match its state file", next: "zodbrepl rejoin"},
		{name: "the master's address", options: func(o *standby.WatchOptions) {
			o.RefuseIfAddress = []string{"192.0.2.1", "127.0.0.1"}
		},
			kind: fault.Refused, code: 3, says: "this host has the address 127.0.0.1", next: "zodbrepl promote"},
		{name: "the master's address, mapped into IPv6",
			options: func(o *standby.WatchOptions) { o.RefuseIfAddress = []string{"::ffff:127.0.0.1"} },
			kind:    fault.Refused, code: 3, says: "127.0.0.1", next: "zodbrepl promote"},
		{name: "an address that is none", options: func(o *standby.WatchOptions) {
			o.RefuseIfAddress = []string{"10.0.0.5/24"}
		},
			kind: fault.Usage, code: 2, says: "is neither an IP address", next: "such as 10.0.0.5"},
		{name: "a name of the master's address",
			options: func(o *standby.WatchOptions) { o.RefuseIfAddress = []string{"zeo.example"} },
			find:    restoretest.ResolveTo("192.0.2.1", "127.0.0.1"), kind: fault.Refused, code: 3,
			says: "this host has the address zeo.example (127.0.0.1)", next: "zodbrepl promote"},
		{name: "the master's address in IPv6", options: func(o *standby.WatchOptions) {
			o.RefuseIfAddress = []string{"zeo.example"}
		},
			find: restoretest.ResolveTo("::ffff:127.0.0.1"), kind: fault.Refused, code: 3, says: "127.0.0.1",
			next: "zodbrepl promote"},
		{name: "a state file that is damaged", do: func(t *testing.T, p *restoretest.Pair) {
			restoretest.Change(t, node.StatePath(p.Data), func(b []byte) []byte { return b[:len(b)/2] })
		}, code: 1, says: "state file", next: "move the state file away"},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := restoretest.Following(t)
			p.Step(1)
			if c.do != nil {
				c.do(t, p)
			}
			before, source := restoretest.Tree(t, filepath.Dir(p.Data)), restoretest.Tree(t, string(p.Shipped))
			_, err := p.WatchIn(restoretest.WithResolver(t.Context(), c.find), func(o *standby.WatchOptions) {
				if c.options != nil {
					c.options(o)
				}
			})
			require.Error(t, err)
			require.Equal(t, c.code, fault.ExitCode(err))
			if c.kind != nil {
				require.ErrorIs(t, err, c.kind)
			}
			require.ErrorContains(t, err, c.says)
			require.Contains(t, fault.Next(err), c.next)
			if c.code != 2 {
				require.NotEmpty(t, fault.Kept(err))
			}
			p.RequireUntouched(before)
			now := restoretest.Tree(t, string(p.Shipped))
			for name, status := range now {
				if c.kind == fault.Diverged && filepath.Dir(name) == "standby" {
					require.Contains(t, status, `"condition_name": "`+node.ConditionDiverged)
					now[name] = source[name]
				}
			}
			require.Equal(t, source, now)
			if c.kind == fault.Diverged { // the remedy is one
				_, err := (&restoretest.Failover{Pair: p, Former: p.Data}).Rejoin()
				require.NoError(t, err)
				_, err = p.Watch()
				require.NoError(t, err)
				p.RequireCurrent()
				p.RequireFreshIndex()
			}
		})
	}
}

func TestAddressesOfOtherHostsDoNotStopAWatch(t *testing.T) {
	p := restoretest.Following(t)
	p.Step(1)
	_, err := p.Watch(func(o *standby.WatchOptions) { o.RefuseIfAddress = []string{"192.0.2.1", "2001:db8::1"} })
	require.NoError(t, err)
	p.RequireCurrent()
}

func TestTheProcessThatHoldsTheLockIsNamed(t *testing.T) {
	p := restoretest.Following(t)
	pid, release := p.HoldLock(t)
	_, err := p.Watch()
	require.ErrorContains(t, err, "process "+strconv.Itoa(pid))
	release()
	_, err = p.Watch()
	require.NoError(t, err)
}

func TestTheSourceIsRefusedAndNothingIsApplied(t *testing.T) {
	for _, c := range []struct {
		name string
		do   func(*restoretest.Pair)
		says string
		open bool // a promotion does without the log
	}{
		{"another database", func(p *restoretest.Pair) {
			other := restoretest.NewPair(t)
			other.Step(9)
			p.Shipped = other.Shipped
		}, "holds the history of another database", false},
		{"two databases in one repository", func(p *restoretest.Pair) {
			p.ChangeEntry(p.Step(1).Boundary, func(e *history.Entry) { e.Lineage = uuid.NewString() })
		}, "but the log has lineage", true},
		{"another history with an entry of the same number", func(p *restoretest.Pair) {
			p.ChangeEntry(p.Newest(), func(e *history.Entry) { e.Version = "another" })
		}, "holds another history", false},
		{"a new master that never had our last transaction", func(p *restoretest.Pair) {
			before := backend.Dir(restoretest.Mkdir(p.T, p.Dir, "before"))
			require.NoError(p.T, restoretest.Carry(p.Repo, before))
			p.Step(1) // only the standby gets it
			_, err := p.Watch()
			require.NoError(p.T, err)
			p.Shipped = before
			p.PromoteAnother("another")
		}, "has transactions of the former master", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := restoretest.Following(t)
			c.do(p)
			before := p.StandbyBytes()
			st := p.State()
			_, err := p.Watch()
			require.ErrorIs(t, err, fault.Diverged)
			require.ErrorContains(t, err, c.says)
			require.NotEmpty(t, fault.Next(err))
			restoretest.RequireSame(t, before, p.StandbyBytes())
			require.Equal(t, st.Applied, p.State().Applied)
			require.Nil(t, p.State().Next)
			require.Equal(t, node.ConditionDiverged, p.State().Condition.Name)
			require.NoFileExists(t, p.Data+node.StageExt)
			v, _ := standby.Look(t.Context(), p.Shipped, p.State())
			require.Equal(t, err.Error(), standby.Refusal(v, p.State()).Error())

			// Nor does a promotion end the epoch of such a repository.
			source := restoretest.WithoutStatuses(restoretest.Tree(t, string(p.Shipped)))
			res, err := p.Promote()
			if c.open {
				require.NoError(t, err)
				require.Contains(t, res.Undelivered, c.says)
			} else {
				require.ErrorIs(t, err, fault.Diverged)
			}
			require.Equal(t, source, restoretest.WithoutStatuses(restoretest.Tree(t, string(p.Shipped))))
		})
	}
}

func TestARunningWatchStopsAtOnce(t *testing.T) {
	for _, c := range []struct {
		name string
		do   func(*testing.T, *restoretest.Pair)
		kind error
		says string
	}{
		{"for a file that somebody wrote to", func(t *testing.T, p *restoretest.Pair) {
			f, err := os.OpenFile(p.Data, os.O_WRONLY|os.O_APPEND, 0)
			require.NoError(t, err)
			_, err = f.Write([]byte("x"))
			require.NoError(t, err)
			require.NoError(t, f.Close())
		}, fault.Diverged, "another process wrote to it"},
		{"for a file that was replaced by a copy", func(t *testing.T, p *restoretest.Pair) {
			require.NoError(t, os.WriteFile(p.Data+".copy", p.StandbyBytes(), 0o644))
			require.NoError(t, os.Rename(p.Data+".copy", p.Data))
		}, fault.Diverged, "replaced by another file"},
		{"for a file that is gone", func(t *testing.T, p *restoretest.Pair) { require.NoError(t, os.Remove(p.Data)) },
			fault.Diverged, "it is gone"},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := restoretest.Following(t)
			w := p.Start()
			require.Eventually(t, func() bool { return w.Log.Count("current") > 0 }, restoretest.WaitLimit,
				restoretest.WaitTick)
			c.do(t, p)
			err := w.End(t)
			require.ErrorIs(t, err, c.kind)
			require.ErrorContains(t, err, c.says)
			require.NotEmpty(t, fault.Next(err))
		})
	}
}

func TestADataFsThatAppearsWhileTheFirstFullIsAwaitedIsNotOverwritten(t *testing.T) {
	p := restoretest.NewPair(t)
	w := p.Start()
	p.Until("a gap", func(st node.State) bool { return st.Condition.Name == "gap" })
	require.NoError(t, os.WriteFile(p.Data+".copy", []byte("FS30 somebody's"), 0o644))
	require.NoError(t, os.Rename(p.Data+".copy", p.Data))
	require.ErrorIs(t, w.End(t), fault.Diverged)
	require.Equal(t, "FS30 somebody's", string(p.StandbyBytes()))
}
