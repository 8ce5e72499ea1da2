package diff_test

import (
	"context"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/restore/diff"
)

// compared collects the reports of one comparison.
type compared struct {
	diff.Result
	txns    []diff.OnlyTransaction
	changed []diff.ChangedObject
}

func (c compared) tids(side string) (tids []filestorage.TID) {
	for _, t := range c.txns {
		if t.Side == side {
			tids = append(tids, t.TID)
		}
	}
	return tids
}

// compare compares two sides, each a file or a repository directory.
func compare(t require.TestingT, a, b string) (c compared, err error) {
	var sides [2]*diff.Side
	for i, path := range []string{a, b} {
		if fi, serr := os.Stat(path); serr == nil && fi.IsDir() {
			sides[i], err = diff.OpenRepository(context.Background(), backend.Dir(path))
		} else {
			sides[i], err = diff.OpenFileSide(context.Background(), path)
		}
		if err != nil {
			return c, err
		}
		defer sides[i].Close()
	}
	c.Result, err = diff.Compare(context.Background(), diff.Options{A: sides[0], B: sides[1],
		Transaction: func(t diff.OnlyTransaction) error { c.txns = append(c.txns, t); return nil },
		Object:      func(o diff.ChangedObject) error { c.changed = append(c.changed, o); return nil }})
	return c, err
}

// twins are two files with a common beginning.
type twins struct {
	t     require.TestingT
	rng   *rand.Rand
	clock time.Time
	a, b  *fixtures.Grower
	// common is the position and the last transaction up to which they are the same.
	common repository.Boundary
}

func newTwins(t require.TestingT, dir string, transactions int) *twins {
	w := &twins{t: t, rng: rand.New(rand.NewPCG(5, 6)), clock: time.Date(2024, 3, 1, 10, 0, 0, 0, time.UTC)}
	var err error
	w.a, err = fixtures.Create(filepath.Join(dir, "a.fs"), fixtures.Options{NoSync: true, Now: w.now})
	require.NoError(t, err)
	w.commit(w.a, transactions)
	w.split()
	return w
}

// split makes b a copy of a.
func (w *twins) split() {
	path := filepath.Join(filepath.Dir(w.a.Path()), "b.fs")
	b, err := os.ReadFile(w.a.Path())
	require.NoError(w.t, err)
	require.NoError(w.t, os.WriteFile(path, b, 0o644))
	if w.b != nil {
		require.NoError(w.t, w.b.Close())
	}
	w.b, err = fixtures.Open(path, fixtures.Options{NoSync: true, Now: w.now})
	require.NoError(w.t, err)
	w.common = repository.Boundary{}
	w.common.Position, w.common.LastTID = w.a.Size(), w.a.LastTID()
}

func (w *twins) close() {
	w.a.Close()
	w.b.Close()
}

func (w *twins) now() time.Time {
	w.clock = w.clock.Add(time.Second)
	return w.clock
}

func (w *twins) commit(g *fixtures.Grower, n int) {
	for range n {
		_, err := g.CommitRandom(w.rng, 4, 200)
		require.NoError(w.t, err)
	}
}

// facts are the facts that an oracle reads from a Data.fs.
type facts struct {
	tids    map[filestorage.TID]bool
	current map[filestorage.OID]filestorage.TID // without deleted objects
}

func factsOf(t require.TestingT, path string) facts {
	f, c, err := filestorage.Open(path)
	require.NoError(t, err)
	defer c.Close()
	x := facts{map[filestorage.TID]bool{}, map[filestorage.OID]filestorage.TID{}}
	for txn, err := range f.Transactions(filestorage.MagicSize) {
		require.NoError(t, err)
		x.tids[txn.TID] = true
		for r, err := range txn.Records() {
			require.NoError(t, err)
			if x.current[r.OID] = txn.TID; r.DataLen == 0 && r.Back == 0 {
				delete(x.current, r.OID)
			}
		}
	}
	return x
}

func without(x, y map[filestorage.TID]bool) (only []filestorage.TID) {
	for tid := range x {
		if !y[tid] {
			only = append(only, tid)
		}
	}
	slices.Sort(only)
	return only
}

// requireFacts fails unless a comparison matches the facts that an oracle finds in the two files.
func requireFacts(t require.TestingT, c compared, a, b string) {
	x, y := factsOf(t, a), factsOf(t, b)
	require.Equal(t, without(x.tids, y.tids), c.tids("a"))
	require.Equal(t, without(y.tids, x.tids), c.tids("b"))
	require.EqualValues(t, len(c.tids("a")), c.A.Transactions)
	require.EqualValues(t, len(c.tids("b")), c.B.Transactions)
	want := map[filestorage.OID]bool{}
	for _, m := range []facts{x, y} {
		for oid := range m.current {
			if x.current[oid] != y.current[oid] {
				want[oid] = true
			}
		}
	}
	got := map[filestorage.OID]bool{}
	for _, o := range c.changed {
		if o.DeletedA && o.B == 0 && y.current[o.OID] == 0 || o.DeletedB && o.A == 0 && x.current[o.OID] == 0 ||
			o.DeletedA && o.DeletedB {
			continue // created and deleted on one side only
		}
		got[o.OID] = true
	}
	require.Equal(t, slices.Sorted(maps.Keys(want)), slices.Sorted(maps.Keys(got)))
}
