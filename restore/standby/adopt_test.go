package standby_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// seeded is a pair with a full and two deltas, and a Data.fs on the standby that has no state.
func seeded(t *testing.T, seed func(p *restoretest.Pair, ends []int64, all []byte) []byte) *restoretest.Pair {
	p := restoretest.NewPair(t)
	var ends []int64
	for range 3 {
		ends = append(ends, p.Step(3).Position)
	}
	require.NoError(t, os.WriteFile(p.Data, seed(p, ends, p.At[p.Newest().Boundary]), 0o644))
	return p
}

func TestADataFsWithoutAStateIsAdoptedWhenItIsAPrefix(t *testing.T) {
	for _, c := range []struct {
		name    string
		seed    func(p *restoretest.Pair, ends []int64, all []byte) []byte
		applied int
	}{
		{"of the whole chain", func(_ *restoretest.Pair, _ []int64, all []byte) []byte { return all }, 0},
		{"that ends with a delta", func(_ *restoretest.Pair, ends []int64, all []byte) []byte { return all[:ends[1]] },
			1},
		{"that ends with the full", func(_ *restoretest.Pair, ends []int64, all []byte) []byte {
			return all[:ends[0]]
		}, 2},
		{"that ends in the middle of a delta", func(_ *restoretest.Pair, ends []int64, all []byte) []byte {
			return all[:(ends[1]+ends[2])/2]
		}, 1},
		{"that ends with a byte of a delta", func(_ *restoretest.Pair, ends []int64, all []byte) []byte {
			return all[:ends[1]+1]
		}, 1},
		{"with a transaction in flight", func(p *restoretest.Pair, _ []int64, all []byte) []byte {
			txn := p.G.BeginRandom(p.Rng, 2, 300)
			require.NoError(p.T, txn.Vote())
			b, err := os.ReadFile(p.G.Path())
			require.NoError(p.T, err)
			require.NoError(p.T, txn.Abort())
			require.Greater(p.T, len(b), len(all))
			return b
		}, 0},
		{"that is a part of the full", func(_ *restoretest.Pair, ends []int64, all []byte) []byte {
			return all[:ends[0]/2]
		}, 3},
		{"that is only the magic", func(_ *restoretest.Pair, _ []int64, all []byte) []byte { return all[:4] }, 3},
		{"that is empty", func(*restoretest.Pair, []int64, []byte) []byte { return nil }, 3},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := seeded(t, c.seed)
			fi, err := os.Stat(p.Data)
			require.NoError(t, err)
			res, err := p.Watch()
			require.NoError(t, err)
			require.Equal(t, c.applied, res.Increments)
			p.RequireCurrent()
			p.RequireFreshIndex()
			if c.applied < 3 {
				now, err := os.Stat(p.Data)
				require.NoError(t, err)
				require.True(t, os.SameFile(fi, now), "it was adopted, not replaced")
			}
		})
	}
}

func TestADataFsWithoutAStateIsRefusedAndNotChanged(t *testing.T) {
	for _, c := range []struct {
		name string
		seed func(p *restoretest.Pair, ends []int64, all []byte) []byte
		kind error
		says string
	}{
		{"when it is ahead of the chain", func(p *restoretest.Pair, _ []int64, _ []byte) []byte {
			p.Grow(1)
			b, err := os.ReadFile(p.G.Path())
			require.NoError(p.T, err)
			return b
		}, fault.Diverged, "ahead of the repository"},
		{"when it is another database", func(*restoretest.Pair, []int64, []byte) []byte { return fixtures.Plain() },
			fault.Diverged, "it differs from the backups"},
		{"when it differs in a delta", func(_ *restoretest.Pair, ends []int64, all []byte) []byte {
			b := clone(all)
			b[ends[0]+60] ^= 1
			return b
		}, fault.Diverged, "it differs from the backups"},
		{"when it differs in the middle of the last increment",
			func(p *restoretest.Pair, ends []int64, all []byte) []byte {
				return append(clone(all[:ends[1]]), otherTransaction(p, all[:ends[1]])...)
			}, fault.Diverged, "it differs from the backups"},
		{"when an increment is missing", func(p *restoretest.Pair, ends []int64, all []byte) []byte {
			require.NoError(p.T, os.Remove(p.DataFileOf(p.Newest())))
			return all
		}, fault.Gap, "can be compared up to"},
		{"when an increment is repozo's", func(p *restoretest.Pair, ends []int64, all []byte) []byte {
			require.NoError(p.T, os.Remove(p.EntryFileOf(p.Newest())))
			return all
		}, fault.Diverged, "has no entry in the log"},
		{"when the directory is empty", func(p *restoretest.Pair, _ []int64, all []byte) []byte {
			p.Shipped = backend.Dir(restoretest.Mkdir(p.T, p.Dir, "empty"))
			return all
		}, fault.Gap, "has no backup chain"},
		{"when the directory is not there", func(p *restoretest.Pair, _ []int64, all []byte) []byte {
			p.Shipped = backend.Dir(filepath.Join(p.Dir, "none"))
			return all
		}, nil, "does not exist"},
		{"when it is no Data.fs", func(*restoretest.Pair, []int64, []byte) []byte { return []byte("no Data.fs") }, nil,
			"begins with"},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := seeded(t, c.seed)
			before := restoretest.Tree(t, filepath.Dir(p.Data))
			_, err := p.Watch()
			require.Error(t, err)
			if c.kind != nil {
				require.ErrorIs(t, err, c.kind)
			}
			require.ErrorContains(t, err, c.says)
			require.NotEmpty(t, fault.Next(err))
			p.RequireUntouched(before)
			// Nor by a promotion.
			_, err = p.Promote()
			require.Error(t, err)
			p.RequireUntouched(before)
		})
	}
}

// The end hash of the newest increment does not reach a byte so far before it: nobody vouches for a Data.fs without a
// state.
func TestADataFsThatIsDamagedInTheMiddleIsNotAdopted(t *testing.T) {
	p := restoretest.NewPair(t)
	end := p.Step(3).Position
	big, err := p.G.Commit("x", "big", fixtures.Record{OID: 1, Data: make([]byte, 3*repository.EndHashSpan)})
	require.NoError(t, err)
	require.NotZero(t, big)
	p.Step(1)
	p.Step(1)
	all := bytes.Clone(p.At[p.Newest().Boundary])
	all[end+repository.EndHashSpan]++ // in the data of a record
	require.NoError(t, os.WriteFile(p.Data, all, 0o644))
	before := restoretest.Tree(t, filepath.Dir(p.Data))
	_, err = p.Watch()
	require.ErrorIs(t, err, fault.Diverged)
	require.ErrorContains(t, err, fmt.Sprintf("between positions %d and ", end))
	p.RequireUntouched(before)
}

// otherTransaction is one that continues the bytes and is not the master's.
func otherTransaction(p *restoretest.Pair, b []byte) []byte {
	path := filepath.Join(p.Dir, "other.fs")
	require.NoError(p.T, os.WriteFile(path, b, 0o644))
	g, err := fixtures.Open(path, fixtures.Options{})
	require.NoError(p.T, err)
	_, err = g.Commit("x", "other", fixtures.Record{OID: 1, Data: []byte("x")})
	require.NoError(p.T, err)
	require.NoError(p.T, g.Close())
	all, err := os.ReadFile(path)
	require.NoError(p.T, err)
	return all[len(b):]
}

func TestARunningWatchAdoptsWhenTheSourceComes(t *testing.T) {
	p := seeded(t, func(_ *restoretest.Pair, ends []int64, all []byte) []byte { return all[:ends[1]] })
	require.NoError(t, os.Rename(string(p.Shipped), string(p.Shipped)+".away"))
	w := p.Start()
	require.Eventually(t, func() bool { return w.Log.Count("source-unreadable") == 1 }, restoretest.WaitLimit,
		restoretest.WaitTick)
	require.NoFileExists(t, node.StatePath(p.Data), "it is not known yet whether this is a standby")
	require.NoError(t, os.Rename(string(p.Shipped)+".away", string(p.Shipped)))
	p.UntilApplied(p.Newest())
	require.NoError(t, w.Stop(t))
	p.RequireCurrent()
	p.RequireFreshIndex()
}

func TestAPartOfAFullToWhichAnotherProcessWritesIsNotReplaced(t *testing.T) {
	p := seeded(t, func(_ *restoretest.Pair, ends []int64, all []byte) []byte { return all[:ends[0]/2] })
	_, err := p.WatchIn(crashpoint.With(t.Context(), func(point string) {
		if point == "staged" {
			restoretest.Change(t, p.Data, func(b []byte) []byte { return append(b, "more"...) })
		}
	}))
	require.ErrorIs(t, err, fault.Diverged)
	require.Contains(t, string(p.StandbyBytes()), "more")
	require.NoFileExists(t, p.Data+node.StageExt)
}

func TestAWatchThatIsStartedOnTheMasterByMistakeIsRefused(t *testing.T) {
	p := restoretest.NewPair(t)
	p.Step(3)
	require.NoError(t, p.G.Close())
	before := restoretest.Tree(t, p.Dir)
	_, err := p.Watch(func(o *standby.WatchOptions) { o.Data, o.Source = p.G.Path(), p.Repo })
	require.ErrorIs(t, err, fault.Refused)
	require.Contains(t, err.Error(), "this host is the master")
	require.Contains(t, fault.Next(err), "run watch on the standby")
	require.Equal(t, before, restoretest.Tree(t, p.Dir))
	_, err = p.Promote(func(o *standby.PromoteOptions) { o.Data, o.Source = p.G.Path(), p.Repo })
	require.ErrorIs(t, err, fault.Refused)
	require.Contains(t, err.Error(), "this host is the master")
	require.Equal(t, before, restoretest.Tree(t, p.Dir))
}
