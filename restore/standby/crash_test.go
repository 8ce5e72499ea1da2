package standby_test

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
)

// several makes increments that a standby applies in one step.
func several(p *restoretest.Pair) {
	for range 4 {
		p.Step(2)
	}
}

func TestAWatchThatIsKilledAnywhereLosesNothing(t *testing.T) {
	delta := func(p *restoretest.Pair) { p.Step(3) }
	large := func(p *restoretest.Pair) {
		_, err := p.G.Commit("u", "large", fixtures.Record{OID: 9000, Data: bytes.Repeat([]byte("large "), 600<<10)})
		require.NoError(p.T, err)
		p.Step(1)
	}
	packed := func(p *restoretest.Pair) {
		require.NoError(p.T, p.G.Pack(p.G.LastTID()))
		p.Step(1)
	}
	for row, c := range []struct {
		name   string
		fresh  bool
		do     func(*restoretest.Pair)
		points []string
		nth    int
		codec  string
	}{
		{"in the first full", true, delta, []string{"staged", "intended", "unindexed", "swapped", "reached"}, 1, ""},
		{"in a delta", false, delta, []string{"verified", "intended", "writing", "appended", "reached"}, 1, ""},
		{"in several deltas", false, several, []string{"verified", "intended", "writing", "appended", "reached"}, 1,
			""},
		{"in the middle of a large delta", false, large, []string{"writing"}, 2, ""},
		{"in a delta of zstd", false, delta, []string{"intended", "writing", "reached"}, 1, "zstd"},
		{"in a full of zstd after a pack", false, packed, []string{"staged", "intended", "swapped"}, 1, "zstd"},
		{"in a full after a pack", false, packed, []string{"staged", "intended", "unindexed", "swapped", "reached"}, 1,
			""},
	} {
		points := c.points
		if c.name != "in a delta" && c.name != "in a full after a pack" { // these two have every point
			points = restoretest.Sample(points, len(points), row)
		}
		for _, point := range points {
			t.Run(c.name+" at "+point, func(t *testing.T) {
				p := restoretest.NewPair(t)
				if !c.fresh {
					p = restoretest.FollowingWith(t, c.codec)
				}
				c.do(p)
				p.Kill("watch", point, c.nth)
				p.RequireAllowed()
				before := p.Newest()
				_, err := p.Watch()
				require.NoError(t, err)
				p.RequireCurrent()
				require.Equal(t, before, p.State().Applied.Boundary)
				require.FileExists(t, p.Data+".index")
				require.NoFileExists(t, p.Data+node.StageExt)
				p.Step(2)
				_, err = p.Watch()
				require.NoError(t, err)
				p.RequireCurrent()
				p.RequireFreshIndex()
			})
		}
	}
}

// afterPowerFailure has the possible contents of a file of which the bytes want behind old had not reached the disk.
// All have old, which was synced before.
var afterPowerFailure = map[string]func(old, want []byte) []byte{
	"nothing": func(old, _ []byte) []byte { return old },
	"zeros":   func(old, want []byte) []byte { return append(clone(old), make([]byte, len(want)-len(old))...) },
	"garbage": func(old, want []byte) []byte {
		return append(clone(old), bytes.Repeat([]byte{0xA5, ' ', 0, 7}, len(want))[:len(want)-len(old)]...)
	},
	"half of it": func(old, want []byte) []byte { return clone(want[:(len(old)+len(want))/2]) },
	"one byte":   func(old, want []byte) []byte { return clone(want[:len(old)+1]) },
	"a hole in the middle": func(old, want []byte) []byte {
		b := clone(want)
		third := (len(want) - len(old)) / 3
		clear(b[len(old)+third : len(want)-third])
		return b
	},
	"a hole at the beginning": func(old, want []byte) []byte {
		b := clone(want)
		clear(b[len(old) : len(old)+(len(want)-len(old))/2])
		return b
	},
	"whole transactions and then zeros": func(old, want []byte) []byte {
		b := clone(want)
		clear(b[max(len(old), len(want)-len(want)/20):])
		return b
	},
	"a hole in the data only": func(old, want []byte) []byte {
		b := clone(want)
		clear(b[max(len(old), len(want)-100):max(len(old), len(want)-60)])
		return b
	},
	"all of it": func(_, want []byte) []byte { return clone(want) },
}

// powerFailures returns afterPowerFailure, and under -short one of three parts of it.
func powerFailures(part int) map[string]func(old, want []byte) []byte {
	some := map[string]func(old, want []byte) []byte{}
	for _, name := range restoretest.Sample(slices.Sorted(maps.Keys(afterPowerFailure)), 3, part) {
		some[name] = afterPowerFailure[name]
	}
	return some
}

func clone(b []byte) []byte { return append([]byte{}, b...) }

func TestBytesThatAPowerFailureLeavesAreCutOffAndAppliedAgain(t *testing.T) {
	for name, left := range powerFailures(0) {
		t.Run(name, func(t *testing.T) {
			p := restoretest.Following(t)
			old := p.StandbyBytes()
			several(p)
			p.StopAt(t, "intended")
			require.Equal(t, p.Newest(), p.State().Next.Boundary, "one step has them all")
			torn := left(old, p.At[p.Newest().Boundary])
			require.NoError(t, os.WriteFile(p.Data, torn, 0o644))

			// Also when the source is gone, it is cut back.
			away := p.Shipped.Path("..") + "/away"
			require.NoError(t, os.Rename(string(p.Shipped), away))
			_, err := p.Watch()
			require.Error(t, err)
			require.NotErrorIs(t, err, fault.Diverged)
			restoretest.RequireSame(t, old, p.StandbyBytes())
			require.Nil(t, p.State().Next)

			require.NoError(t, os.Rename(away, string(p.Shipped)))
			_, err = p.Watch()
			require.NoError(t, err)
			p.RequireCurrent()
			p.RequireFreshIndex()
		})
	}
	for name, left := range powerFailures(1) {
		t.Run(name+", with the source there", func(t *testing.T) {
			p := restoretest.Following(t)
			old := p.StandbyBytes()
			several(p)
			p.StopAt(t, "appended")
			require.NoError(t, os.WriteFile(p.Data, left(old, p.At[p.Newest().Boundary]), 0o644))
			_, err := p.Watch()
			require.NoError(t, err)
			p.RequireCurrent()
			p.RequireFreshIndex()
		})
	}
}

func TestTransactionsOfAServerInATornFileAreNotCutOff(t *testing.T) {
	for _, c := range []struct {
		name  string
		clock func(p *restoretest.Pair) func() time.Time
		// sourceless: the divergence is found without the source.
		sourceless bool
	}{
		{"with a clock like the master's", func(p *restoretest.Pair) func() time.Time { return p.Now }, true},
		{"with a clock far behind", func(p *restoretest.Pair) func() time.Time {
			return func() time.Time { return time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC) }
		}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			for _, source := range []bool{true, false} {
				p := restoretest.Following(t)
				old := p.StandbyBytes()
				p.Step(6)
				p.Kill("watch", "intended", 1)
				want := p.At[p.Newest().Boundary]
				require.NoError(t, os.WriteFile(p.Data, want[:(len(old)+len(want))/2], 0o644))
				g, err := fixtures.Open(p.Data, fixtures.Options{Now: c.clock(p)})
				require.NoError(t, err)
				_, err = g.Commit("x", "by a server", fixtures.Record{OID: 1, Data: []byte("x")})
				require.NoError(t, err)
				require.NoError(t, g.Close())
				before := restoretest.Tree(t, filepath.Dir(p.Data))
				if !source {
					require.NoError(t, os.RemoveAll(string(p.Shipped)))
				}
				committed := p.StandbyBytes()
				_, err = p.Watch()
				if !source && !c.sourceless { // nothing tells whose they are; the server has written .tr0
					restoretest.RequireSame(t, old, p.StandbyBytes())
					restoretest.RequireSame(t, committed[len(old):], restoretest.Read(t, p.Data+".tr1"))
					continue
				}
				require.ErrorIs(t, err, fault.Diverged)
				require.ErrorContains(t, err, "zodbrepl did not apply")
				p.RequireUntouched(before)
			}
		})
	}
}

// Between the standby and a full of the next epoch an entry is missing. The state of the run that was killed has the
// only word of that epoch, when the source is away.
func TestTheEpochOfASwapThatAKillInterruptedIsKept(t *testing.T) {
	p := restoretest.Following(t)
	missing := p.Step(1).Boundary
	p.Step(1)
	promoted := p.PromoteAnother("promoted")
	promoted.Write(1)
	promoted.MustBackupInto(p.Shipped, restoretest.AsFull)
	p.Unship(missing)
	p.Kill("watch", "swapped", 1)
	away := p.Shipped.Path("..") + "/away"
	require.NoError(t, os.Rename(string(p.Shipped), away))
	_, err := p.Watch()
	require.Error(t, err)
	p.RequireTrue()
	require.Equal(t, 2, p.State().Epoch())
	require.Equal(t, promoted.State().Zeros, p.State().Zeros)
	require.NoError(t, os.Rename(away, string(p.Shipped)))
	_, err = p.Watch()
	require.NoError(t, err)
	p.RequireCurrent()
}

func TestAPromotionThatIsKilledAnywhereIsContinued(t *testing.T) {
	for row, point := range []string{"promoting", "closed", "verified", "intended", "writing", "appended", "reached",
		"entry kept", "begun", "promoted"} {
		for _, by := range restoretest.Sample([]string{"promote", "watch"}, 2, row) {
			t.Run(point+", by "+by, func(t *testing.T) {
				p := restoretest.Following(t)
				p.Step(3)
				p.Kill("promote", point, 1)
				p.RequireAllowed()
				before := p.State()
				require.Equal(t, point == "promoted", before.Role == node.Promoted)
				if by == "promote" || point == "promoted" {
					res, err := p.Promote()
					require.NoError(t, err)
					require.Equal(t, point == "promoted", res.Already)
					require.True(t, res.Drained)
				} else {
					res, err := p.Watch()
					require.NoError(t, err)
					require.True(t, res.TookOver)
				}
				st := p.State()
				require.Equal(t, node.Promoted, st.Role)
				require.Nil(t, st.Promoting)
				require.Equal(t, 2, st.Epoch(), "once, not twice")
				if before.Promoting != nil {
					require.Equal(t, before.Promoting.ID, st.Zeros[1].Promotion.ID)
				}
				p.RequireTrue()
				require.Equal(t, p.Newest().Boundary, st.Applied.Boundary.Boundary, "all that the source had")
				p.RequireFreshIndex()
				p.Write(1)
				require.Equal(t, "delta", p.MustBackupInto(p.Shipped).Action)
			})
		}
	}
}

// The promoted entry says where the node stands. What can be applied only later stays out.
func TestNothingIsAppliedOnceThePromotedEntryIsKept(t *testing.T) {
	p := restoretest.Following(t)
	at := p.Newest()
	bad := p.Step(2).Boundary
	good := restoretest.Read(t, p.DataFileOf(bad))
	require.NoError(t, os.Remove(p.DataFileOf(bad)))
	p.Kill("promote", "entry kept", 1)
	require.NoError(t, os.WriteFile(p.DataFileOf(bad), good, 0o644))
	res, err := p.Promote()
	require.NoError(t, err)
	require.False(t, res.Drained)
	require.Equal(t, 1, res.Unapplied)
	require.Equal(t, at.Boundary, res.Boundary.Boundary)
	require.Equal(t, at.Entry, *p.State().Zeros[1].Previous)
	restoretest.RequireSame(t, p.At[at.Boundary], p.StandbyBytes())
}
