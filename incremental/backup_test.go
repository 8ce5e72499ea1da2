package incremental

import (
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/testing/testkit"
)

func TestTheLifeOfARepository(t *testing.T) {
	for _, tt := range []struct {
		name  string
		codec func(i int) string
	}{
		{"gzip", func(int) string { return "gzip" }},
		{"plain", func(int) string { return "none" }},
		{"mixed", func(i int) string { return []string{"gzip", "none"}[i%2] }},
		{"the default is gzip", func(int) string { return "" }},
		{"zstd", func(int) string { return "zstd" }},
		{"zstd once, then no codec is asked for",
			func(i int) string { return []string{"zstd", "", "", "", "", "", "", "", "", "", "", ""}[i] }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := newWorld(t)
			w.zstd = tt.codec(0) == "zstd"
			i := 0
			codec := func(o *BackupOptions) { o.Codec = tt.codec(i); i++ }

			w.grow(5)
			first := w.backup(codec)
			require.Equal(t, "full", first.Action)
			require.Equal(t, "the repository has no increment of this history", first.Reason)
			require.False(t, first.Unasked)
			require.NotEmpty(t, first.Lineage)
			require.Equal(t, 1, first.Epoch)
			require.Equal(t, int64(5), first.Transactions)
			require.Equal(t, w.g.LastTID(), first.LastTID)
			w.whole()

			for range 3 {
				before := w.g.Size()
				w.grow(2)
				res := w.backup(codec)
				incs := incrementsOf(t, w.repo)
				require.Equal(t, BackupResult{Action: "delta", File: res.File, Lineage: first.Lineage, Epoch: 1,
					Start: before, Boundary: incs[len(incs)-1].Boundary(), Transactions: 2,
					StoredSize: res.StoredSize}, res)
				require.Equal(t, w.g.Size(), res.Position)
				require.Equal(t, w.g.LastTID(), res.LastTID)
				fi, err := os.Stat(w.repo.Path(res.File))
				require.NoError(t, err)
				require.Equal(t, res.StoredSize, fi.Size())
				w.whole()
			}

			res := w.backup(codec)
			require.Equal(t, "none", res.Action)
			require.Empty(t, res.File)
			require.Equal(t, w.g.LastTID(), res.LastTID)

			w.pack()
			res = w.backup(codec)
			require.Equal(t, "full", res.Action)
			require.Regexp(t, "^Data.fs has .* bytes, .* were backed up: it was packed or replaced$", res.Reason)
			require.True(t, res.Unasked, "nobody asked for it")
			require.Equal(t, first.Lineage, res.Lineage, "a pack does not begin another history")
			w.whole()

			w.grow(1)
			require.Equal(t, "delta", w.backup(codec).Action)
			res = w.backup(codec, full)
			require.Equal(t, "full", res.Action)
			require.Equal(t, "asked for", res.Reason)
			require.False(t, res.Unasked)
			w.grow(1)
			require.Equal(t, "delta", w.backup(codec, deep).Action)
			w.whole()
			require.Len(t, incrementsOf(t, w.repo), 8)
			require.Equal(t, 3, len(names(t, w.repo, layout.DatExt)))
		})
	}
}

func TestWhenNothingChangedNothingIsWritten(t *testing.T) {
	var costs []int64
	for _, size := range []int{200 << 10, testkit.Size(2, 20) << 20} {
		w := newWorld(t)
		w.grow(3)
		w.growBy(size)
		w.backup()
		w.grow(2)
		w.backup()
		before := snapshot(t, w.repo)
		var read atomic.Int64
		res := w.backupIn(through(func(r filestorage.Reader) filestorage.Reader { return counting{r, &read} }))
		require.Equal(t, "none", res.Action)
		require.Equal(t, before, snapshot(t, w.repo), "the lock, too, is as it was")
		costs = append(costs, read.Load())
	}
	require.Equal(t, costs[0], costs[1], "bytes of Data.fs that were read, whatever its size")
	require.Less(t, costs[0], int64(3*repository.EndHashSpan))
}

func TestADeltaReadsOnlyWhatIsNew(t *testing.T) {
	w := newWorld(t)
	w.growBy(20 << 20)
	w.backup()
	w.grow(5)
	var read atomic.Int64
	res := w.backupIn(through(func(r filestorage.Reader) filestorage.Reader { return counting{r, &read} }))
	require.Equal(t, "delta", res.Action)
	require.Less(t, read.Load(), int64(1<<20))
}

func TestDeepComparesEverythingAndTheCheapProofDoesNot(t *testing.T) {
	w := newWorld(t)
	w.growBy(300 << 10)
	w.grow(2)
	w.growBy(100 << 10)
	w.backup()
	// A byte of data far from the end: neither the structure nor the tail shows it.
	f, err := os.OpenFile(w.data, os.O_RDWR, 0)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte("xyz"), 5000)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	require.Equal(t, "none", w.backup().Action)
	res := w.backup(deep)
	require.Equal(t, "none", res.Action)
	require.ErrorContains(t, res.Damage, "positions 5000 to 5003")
}

func TestTheCheapProofSeesChangedBytesNearTheEnd(t *testing.T) {
	w := newWorld(t)
	w.grow(2)
	w.growBy(30 << 10)
	w.backup()
	f, err := os.OpenFile(w.data, os.O_RDWR, 0)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte("xyz"), w.g.Size()-1000) // in data: the last transaction's header is unchanged
	require.NoError(t, err)
	require.NoError(t, f.Close())
	res := w.backup()
	require.Equal(t, "none", res.Action)
	require.ErrorIs(t, res.Damage, fault.Corrupt)
}

func TestDataFsOfAnotherInodeIsComparedAsAWhole(t *testing.T) {
	w := newWorld(t)
	w.growBy(1 << 20)
	w.backup()
	moved := w.data + ".copy"
	require.NoError(t, os.WriteFile(moved, w.committed(), 0o644))
	require.NoError(t, os.Rename(moved, w.data))
	var read atomic.Int64
	res := w.backupIn(through(func(r filestorage.Reader) filestorage.Reader { return counting{r, &read} }))
	require.Equal(t, "none", res.Action, "a copy with the same bytes is the same Data.fs")
	require.Greater(t, read.Load(), w.g.Size())
}

func TestKillOldRemovesTheChainsBeforeTheFull(t *testing.T) {
	w := newWorld(t)
	w.grow(2)
	w.backup()
	w.grow(2)
	w.backup(plain)
	w.backup(full)
	own := []string{"2024-01-01-00-00-00.notes.txt", "2024-01-01-00-00-00.deltafsz.mine", "README", "tmp.tmp"}
	for _, name := range own {
		writeFile(t, w.repo.Path(name), "mine")
	}
	writeFile(t, w.repo.Path("2024-01-01-00-00-00.index"), "repozo's, of a full that is no more")
	res := w.backup(killOld)
	require.Equal(t, "full", res.Action)
	w.whole()
	repo, err := repository.Open(t.Context(), w.repo)
	require.NoError(t, err)
	chains, others, err := repo.Chains(t.Context())
	require.NoError(t, err)
	require.Empty(t, others)
	require.Len(t, chains, 1)
	require.ElementsMatch(t, append(own, res.File, string(repository.StampOf(res.File))+layout.DatExt, layout.LockName,
		history.Dir, layout.PrunedDir, layout.HintsDir), names(t, w.repo, ""))
	for _, name := range own {
		require.FileExists(t, w.repo.Path(name))
	}
}

// pruned/ names what is removed before it goes, so nobody takes it for lost.
func TestARunThatDiesWhileItRemovesOldChainsLeavesACleanRepository(t *testing.T) {
	for n := testkit.Size(3, 1); ; n += testkit.Size(4, 1) {
		w := newWorld(t)
		for range 2 {
			w.grow(2)
			w.backup(full)
			for range 2 {
				w.grow(1)
				w.backup()
			}
		}
		died := w.dieAt("removing", n, killOld)
		w.whole()
		res, err := verify.Repository(t.Context(), w.repo, verify.Options{})
		require.NoError(t, err)
		require.Len(t, res.Chains, 1)
		require.Empty(t, slices.Concat(res.Warnings, res.Unpublished, res.Problems))
		l, err := repository.List(t.Context(), w.repo)
		require.NoError(t, err)
		require.Len(t, l.Chains, 1)
		require.Empty(t, l.Problems)
		listing, err := repository.OpenLog(w.repo).Listing(t.Context())
		require.NoError(t, err)
		require.Equal(t, []history.Range{{First: history.Name{Epoch: 1, Number: 1},
			Last: history.Name{Epoch: 1, Number: 6}}}, listing.Pruned)
		require.Contains(t, listing.Entries, history.Name{Epoch: 1}, "it tells whose log it is")
		if !died {
			require.Equal(t, 15, n, "6 increments, their entries, 2 .dat, and one")
			require.Len(t, listing.Entries, 2)
			return
		}
		require.Equal(t, "none", w.backup().Action)
		w.grow(1)
		require.Equal(t, "delta", w.backup().Action)
		w.backup(killOld)
		w.whole()
		require.Len(t, names(t, w.repo, ".fsz"), 1, "the next one removes what was left")
		require.Len(t, names(t, w.repo, layout.DatExt), 1)
	}
}

func TestAnotherHostOrPathContinuesOnlyWhenToldTo(t *testing.T) {
	for _, grown := range []bool{true, false} {
		w := newWorld(t)
		w.grow(3)
		w.backup()
		w.grow(1)
		w.backup()
		clone := w.withData(w.committed())
		if grown {
			clone.grow(1)
		}
		before := snapshot(t, w.repo)
		for _, with := range []func(*BackupOptions){func(*BackupOptions) {}, full, deep, killOld} {
			_, err := clone.try(with)
			require.ErrorIs(t, err, fault.Refused)
			require.ErrorContains(t, err, "this node has another host name or Data.fs path")
			require.Contains(t, fault.Next(err), "--adopt")
			require.Equal(t, before, snapshot(t, w.repo))
		}
		res := clone.backup(adopt)
		require.Equal(t, "delta", res.Action, "without an entry the next run would be refused")
		require.True(t, headEntry(t, w.repo).Adopted)
		clone.whole()
		adopted := headEntry(t, w.repo).Data.File
		clone.grow(1)
		require.Equal(t, "delta", clone.backup(at(headEntry(t, w.repo).Created)).Action, "once is enough")
		require.False(t, headEntry(t, w.repo).Adopted)
		require.Greater(t, headEntry(t, w.repo).Data.File, adopted, "also in the same second")
		w.grow(1)
		_, err := w.try()
		require.ErrorIs(t, err, fault.Refused, "now the other one is the copy")
	}
}

func TestAnEmptyDatabaseMayMove(t *testing.T) {
	w := newWorld(t)
	w.backup()
	moved := w.withData(w.committed())
	require.Equal(t, "delta", moved.backup(adopt).Action)
	moved.whole()
	require.Equal(t, "none", moved.backup().Action)
}

func headEntry(t testing.TB, dir backend.Dir) history.Record {
	t.Helper()
	r, err := repository.OpenLog(dir).Read(t.Context(), headOf(t, dir).Head.Name)
	require.NoError(t, err)
	return r
}

func TestStampsGrowWhateverTheClockDoes(t *testing.T) {
	w := newWorld(t)
	noon := time.Date(2024, 7, 1, 12, 0, 0, 0, time.UTC)
	var stamps []repository.Stamp
	for _, now := range []time.Time{
		noon,
		noon,                                // the same second
		noon.Add(500 * time.Millisecond),    // the same second again
		noon.Add(-time.Hour),                // the clock goes back
		noon.AddDate(-3, 0, 0),              // far
		time.Unix(0, 0),                     // a host without a clock
		noon.AddDate(20, 0, 0),              // and then wild
		noon.Add(time.Hour),                 // and right again
		noon.In(time.FixedZone("", 5*3600)), // zones do not matter
	} {
		w.grow(1)
		res, err := w.try(at(now))
		require.NoError(t, err)
		stamp, ok := repository.StampOf(res.File), true
		require.True(t, ok)
		if len(stamps) > 0 {
			require.Greater(t, stamp, stamps[len(stamps)-1])
			require.Equal(t, "delta", res.Action)
		}
		stamps = append(stamps, stamp)
	}
	require.Equal(t, []repository.Stamp{"2024-07-01-12-00-00", "2024-07-01-12-00-01", "2024-07-01-12-00-02",
		"2024-07-01-12-00-03",
		"2024-07-01-12-00-04", "2024-07-01-12-00-05", "2044-07-01-12-00-00", "2044-07-01-12-00-01",
		"2044-07-01-12-00-02"}, stamps)
	w.whole()
}

func TestTheClockOfTheContextNamesTheFile(t *testing.T) {
	w := newWorld(t)
	w.grow(1)
	now := time.Date(2031, 2, 3, 4, 5, 6, 7e8, time.FixedZone("", 3600))
	o := w.options()
	o.Now = nil
	res, err := Backup(clock.With(t.Context(), clock.Stopped(now)), o)
	require.NoError(t, err)
	require.Equal(t, "2031-02-03-03-05-06.fsz", res.File)
}

func TestWhenThereIsNoLaterStampNothingIsWritten(t *testing.T) {
	w := newWorld(t)
	w.grow(1)
	writeFile(t, w.repo.Path("9999-12-31-23-59-59.index"), "")
	before := contents(t, w.repo)
	_, err := w.try()
	require.ErrorContains(t, err, "there is no valid timestamp after 9999-12-31-23-59-59")
	require.NotEmpty(t, fault.Next(err))
	require.Equal(t, before, contents(t, w.repo))
}

// What is in flight when the backup runs, and what becomes of it.
func TestOnlyWhatIsCommittedIsBackedUp(t *testing.T) {
	w := newWorld(t)
	w.grow(2)
	w.backup()
	for i, end := range []string{"finish", "abort", "finish"} {
		txn := w.g.BeginRandom(w.rng, 4, 5000)
		require.NoError(t, txn.Vote())
		res := w.backup()
		require.Equal(t, "none", res.Action, "voted for, round %d", i)
		require.Positive(t, res.InFlight)
		if end == "abort" {
			require.NoError(t, txn.Abort())
			require.Equal(t, "none", w.backup().Action)
			require.Zero(t, w.backup().InFlight)
			continue
		}
		_, err := txn.Finish()
		require.NoError(t, err)
		res = w.backup()
		require.Equal(t, "delta", res.Action)
		require.Zero(t, res.InFlight)
		w.whole()
	}
	// A vote that another transaction replaces in the same place, shorter or longer.
	for _, size := range []int{100, 9000} {
		w.grow(1)
		txn := w.g.BeginRandom(w.rng, 2, 1000)
		require.NoError(t, txn.Vote())
		require.Equal(t, "delta", w.backup().Action)
		require.NoError(t, txn.Abort())
		w.growBy(size)
		require.Equal(t, "delta", w.backup().Action)
		w.whole()
	}
}

func TestATornTailIsLeftOutAndTold(t *testing.T) {
	w := newWorld(t)
	w.grow(2)
	b := append(w.committed(), make([]byte, 512)...)
	require.NoError(t, os.WriteFile(w.data, b, 0o644))
	res := w.backup()
	require.Equal(t, "full", res.Action)
	require.Equal(t, w.g.Size(), res.Position)
	require.Equal(t, int64(512), res.InFlight)
	w.whole()
}

func TestADataFsWithoutTransactions(t *testing.T) {
	w := newWorld(t)
	res := w.backup()
	require.Equal(t, "full", res.Action)
	require.Equal(t, int64(filestorage.MagicSize), res.Position)
	require.Equal(t, "none", w.backup().Action)
	w.grow(1)
	require.Equal(t, "delta", w.backup().Action)
	w.whole()
}

func TestEveryRealDataFsGoesThrough(t *testing.T) {
	for _, name := range []string{"plain.fs", "fs21.fs", "undo.fs", "packed-before.fs", "packed.fs", "empty-txn.fs",
		"large.fs", "nothing.fs",
		"undone.fs", "tail-voted.fs", "tail-short-c.fs", "tail-garbage.fs", "blobs.fs", "blobs-zlib.fs"} {
		t.Run(name, func(t *testing.T) {
			data := realFile(t, name)
			dir := backend.Dir(t.TempDir())
			res, err := Backup(t.Context(), BackupOptions{Data: data, Repository: dir})
			require.NoError(t, err)
			raw, err := os.ReadFile(data)
			require.NoError(t, err)
			testkit.RequireSame(t, raw[:res.Position], repozoRecovers(t, dir))
			v, err := verify.Repository(t.Context(), dir, verify.Options{})
			require.NoError(t, err)
			require.True(t, v.OK)
		})
	}
}

// A full in steps names the same blobs, in the same order, as one full does, back pointers included.
func TestTheBlobsOfTheTransactionsAreNamed(t *testing.T) {
	for _, name := range []string{"blobs.fs", "blobs-lawn.fs", "blobs-zlib.fs"} {
		t.Run(name, func(t *testing.T) {
			facts := goldenBlobs(t, name)
			raw, err := os.ReadFile(realFile(t, name))
			require.NoError(t, err)
			data := filepath.Join(t.TempDir(), "Data.fs")
			dir := backend.Dir(t.TempDir())
			now := time.Date(2024, 5, 1, 0, 0, 0, 0, time.UTC)
			for _, end := range facts.ends {
				require.NoError(t, os.WriteFile(data, raw[:end], 0o644))
				_, err := Backup(t.Context(), BackupOptions{Data: data, Repository: dir,
					Now: func() time.Time { return now }})
				require.NoError(t, err)
			}
			require.Equal(t, facts.refs, blobsOf(t, dir, incrementsOf(t, dir)))
			require.NotEmpty(t, facts.refs)

			// The same from a repository of repozo, and from another Data.fs.
			(&world{t: t, repo: dir}).byRepozo()
			g, err := fixtures.Open(data, fixtures.Options{Now: func() time.Time { return now }})
			require.NoError(t, err)
			require.NoError(t, g.Pack(g.LastTID()))
			require.NoError(t, g.Close())
			res, err := Backup(t.Context(), BackupOptions{Data: data, Repository: dir,
				Now: func() time.Time { return now }})
			require.NoError(t, err)
			require.Equal(t, "full", res.Action)
			incs := incrementsOf(t, dir)
			require.Equal(t, facts.refs, blobsOf(t, dir, incs[:len(incs)-1]))
		})
	}
}

// A watchdog ends a backup that does not report its progress. So one that reads much reports it often.
func TestABackupThatTakesLongReportsItsProgress(t *testing.T) {
	w := newWorld(t)
	w.growBy(8 << 20)
	for _, c := range []struct {
		name string
		do   func()
	}{
		{"a full", func() {}},
		{"a comparison of the whole Data.fs", func() {
			require.NoError(t, os.Rename(w.data, w.data+".old"))
			b, err := os.ReadFile(w.data + ".old")
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(w.data, b, 0o600))
		}},
	} {
		c.do()
		var moves atomic.Int64
		w.backup(func(o *BackupOptions) { o.Moved = func() { moves.Add(1) } })
		require.Greater(t, moves.Load(), int64(8), c.name)
	}
}
