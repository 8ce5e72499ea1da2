package catalog_test

import (
	"context"
	"crypto/md5"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/readtest"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
)

// withRecent returns the answer of ask if only the chains of so many entries are whole.
func withRecent[T any](recent int, ask func() T) T {
	defer func(usual int) { catalog.Recent = usual }(catalog.Recent)
	catalog.Recent = recent
	return ask()
}

// chains backs up a history with blobs and packs, and returns its tids. With repozo, that has continued one chain, and
// has begun one of its own after another.
func chains(v *restoretest.Vault, rng *rand.Rand, count, deltas int, repozo bool) (tids []filestorage.TID) {
	blobs, backedUp := v.T.TempDir(), filestorage.TID(0)
	for chain := range count {
		for i := range 1 + deltas {
			v.Clock = v.Clock.Add(time.Duration(1+rng.IntN(12)) * time.Hour)
			tids = append(tids, restoretest.CommitBlobs(v.T, v.G, blobs, filestorage.OID(1+rng.IntN(3))))
			if i == 0 && len(tids) > 4 && rng.IntN(2) == 0 {
				require.NoError(v.T, v.G.Pack(backedUp))              // a later pack could leave nothing in common
				require.NoError(v.T, os.RemoveAll(v.G.Path()+".old")) // it would give the chain before another delta
			}
			v.Backup(func(o *incremental.BackupOptions) { o.Full, o.Blobs.Directory = i == 0, blobs })
			backedUp = tids[len(tids)-1]
		}
		if !repozo || chain > 1 {
			continue
		}
		incs := v.Increments()
		v.Tick()
		tids = append(tids, restoretest.CommitBlobs(v.T, v.G, blobs, 1))
		if chain == 0 { // at the end, or the next backup would adopt the files
			defer deltaOfRepozo(v.T, v.Repo, incs[0].Stamp, v.Clock, incs[deltas].End, v.Bytes())
		} else {
			defer fullOfRepozo(v.T, v.Repo, v.Clock, v.Bytes())
		}
	}
	return tids
}

// deltaOfRepozo adds a Data.fs from a position on to a chain, as repozo does.
func deltaOfRepozo(t *testing.T, repo backend.Dir, chain repository.Stamp, at time.Time, from int64, data []byte) {
	file := string(repository.StampAt(at)) + ".deltafs"
	require.NoError(t, os.WriteFile(repo.Path(file), data[from:], 0o644))
	restoretest.Change(t, repo.Path(repository.DatName(chain)), func(dat []byte) []byte {
		return fmt.Appendf(dat, "%s %d %d %x\n", file, from, len(data), md5.Sum(data[from:]))
	})
}

// nameEnd gives a name to the last transaction of an increment.
func nameEnd(t *testing.T, repo backend.Dir, chain repository.Stamp, inc repository.Increment, lineage string) {
	_, err := repository.WriteName(t.Context(), repo, repository.NamedMoment{Name: "at-" + string(inc.Stamp),
		TID: inc.Entry.Data.LastTID, Lineage: lineage, Epoch: inc.Entry.Epoch, Chain: chain})
	require.NoError(t, err)
}

// nextWeek is a time at which the files of a test are old enough to be orphans.
func nextWeek() time.Time { return time.Now().AddDate(0, 0, 7) }

// requireSameAnswers requires that abridging changes no answer about a repository.
func requireSameAnswers(t *testing.T, repo backend.Dir, tids []filestorage.TID, keep retention.Options,
	except ...string) {
	answers := func() map[string]any {
		all := map[string]any{}
		for _, tid := range append(tids, 0) {
			res, err := restore.Recover(t.Context(), restore.RecoverOptions{Source: repo, Stdout: io.Discard,
				At: catalog.MomentAt(tid), Blobs: restore.BlobOptions{None: true}})
			all["recover "+tid.String()] = fmt.Sprint(res.Chain, res.Size, fault.ExitCode(err))
		}
		c, err := catalog.Read(t.Context(), repo, catalog.Options{})
		require.NoError(t, err)
		listing, err := c.Repo.List(t.Context(), func(*repository.ListedChain) {})
		slices.Sort(listing.Problems)
		all["list"], all["left out"] = []any{listing, err}, fmt.Sprint(c.LeftOut)
		for _, err := range c.Each(t.Context(), c.Stored) {
			require.NoError(t, err)
		}
		line, err := c.Timeline(t.Context())
		require.NoError(t, err)
		all["ranges"] = line.Ranges()
		needs, err := retention.Needed(t.Context(), repo, history.Name{Epoch: 1, Number: 5}, history.Name{})
		if len(c.Others) == 0 { // a damaged entry may be of any chain
			all["needed"] = []any{needs.Files, err}
		}
		verified, err := verify.Repository(t.Context(), repo, verify.Options{})
		slices.Sort(verified.Problems)
		all["verify"] = []any{verified, fault.ExitCode(err)}
		for _, keep.DryRun = range []bool{true, false} {
			dir := filepath.Join(t.TempDir(), "repo")
			require.NoError(t, os.CopyFS(dir, os.DirFS(string(repo))))
			if keep.Orphans {
				keep.Local = backend.Dir(dir)
			}
			res, err := retention.Prune(t.Context(), backend.Dir(dir), keep)
			files := slices.DeleteFunc(slices.Sorted(maps.Keys(restoretest.Tree(t, dir))), func(name string) bool {
				return strings.Contains(name, "pruned") || strings.HasSuffix(name, ".hole") // one for each round
			})
			all[fmt.Sprint("prune, dry: ", keep.DryRun)] = []any{res.Chains, res.Freed, res.Blobs,
				fault.ExitCode(err), files}
		}
		return all
	}
	whole, abridged := withRecent(math.MaxInt, answers), withRecent(0, answers)
	for question, want := range whole {
		if !slices.Contains(except, question) {
			require.Equal(t, want, abridged[question], question)
		}
	}
}

func TestAnAbridgedHistoryGivesTheAnswersOfTheWholeOne(t *testing.T) {
	rng := rand.New(rand.NewPCG(testkit.Seed(t), 1))
	kinds := []string{"intact", "no file", "no entry", "damaged entry", "no list", "name", "name of a lost log",
		"reader", "repozo", "strange files"}
	for round := range testkit.Size(len(kinds), 80) {
		kind := kinds[round%len(kinds)]
		t.Run(kind, func(t *testing.T) {
			testkit.OneIn(t, 2)
			v := restoretest.NewVault(t)
			tids := chains(v, rng, 4, 3, kind == "repozo")
			incs := v.Increments()
			inc, full, inner := incs[rng.IntN(12)], incs[8], incs[10] // no first batch of a prune has that chain
			keep := retention.Options{Keep: retention.Keep{Last: 1 + rng.IntN(8), Daily: rng.IntN(3)},
				CutChains: rng.IntN(2) == 0, Now: v.Now}
			if keep.Orphans = rng.IntN(2) == 0; keep.Orphans {
				keep.Now = nextWeek
			}
			var except []string
			switch kind {
			case "strange files":
				except = []string{"left out"} // verify reports those of old chains
				stamp := string(inner.Stamp.Next(time.Time{}))
				for _, name := range []string{stamp + ".deltafszst", stamp + ".deltafs", stamp + ".fs.quarantine"} {
					require.NoError(t, os.WriteFile(v.Repo.Path(name), nil, 0o644))
				}
			case "no file":
				v.Remove(inc.File)
			case "no entry":
				v.Remove(inc.Entry.Name.Path())
			case "damaged entry":
				restoretest.Overwrite(t, v.Repo.Path(inc.Entry.Name.Path()), 3, []byte("x"))
			case "no list":
				v.Remove(inc.Entry.Data.Blobs.File)
			case "name":
				keep.Keep, keep.CutChains = retention.Keep{Last: 1}, true
				nameEnd(t, v.Repo, full.Stamp, inner, inner.Entry.Lineage)
			case "name of a lost log":
				nameEnd(t, v.Repo, full.Stamp, inner, "another")
			case "reader":
				keep.Keep = retention.Keep{Last: 1}
				lease := repository.NewLease(t.Context(), v.Repo, inner)
				defer lease.Release()
				lease.Renew(t.Context())
			}
			requireSameAnswers(t, v.Repo, tids, keep, except...)
		})
	}
}

func TestAnAbridgedHistoryWithAPromotionGivesTheAnswersOfTheWholeOne(t *testing.T) {
	p := restoretest.Following(t)
	for i := range 9 {
		p.Step(1, func(o *incremental.BackupOptions) { o.Full = i%4 == 2 })
	}
	_, err := p.Watch()
	require.NoError(t, err)
	_, err = p.Promote()
	require.NoError(t, err)
	promoted, err := fixtures.Open(p.Data, fixtures.Options{NoSync: true, Now: p.Now})
	require.NoError(t, err)
	defer promoted.Close()
	for i := range 10 {
		_, err = promoted.CommitRandom(p.Rng, 2, 100)
		require.NoError(t, err)
		p.Forward(time.Hour)
		_, err = node.Backup(t.Context(),
			incremental.BackupOptions{Data: p.Data, Repository: p.Shipped, Now: p.Now, Full: i%4 == 1})
		require.NoError(t, err)
	}
	now := p.Now()
	requireSameAnswers(t, p.Shipped, restoretest.TIDs(t, p.Data), retention.Options{Keep: retention.Keep{Last: 4},
		CutChains: true, IgnoreStandbys: true, Now: func() time.Time { return now }})
}

// failing cannot read a file once a prune has begun to remove.
type failing struct {
	backend.Dir
	file string
}

func (f failing) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if marks, _ := f.List(ctx, "pruned"); name == f.file && len(marks) > 0 {
		return nil, syscall.EIO
	}
	return f.Dir.Open(ctx, name)
}

func TestAnUnreadEntryOfAnAbridgedChainCostsNoBlob(t *testing.T) {
	v, blobs := restoretest.NewVault(t), t.TempDir()
	var tids []filestorage.TID
	for i := range 5 { // a chain of three increments, one with all its blobs, and one with none of them
		v.Tick()
		if tids = append(tids, restoretest.CommitBlobs(t, v.G, blobs, 0)); i == 4 {
			require.NoError(t, v.G.Pack(tids[i]))
		}
		v.Backup(func(o *incremental.BackupOptions) { o.Full, o.Blobs.Directory = i > 2, blobs })
	}
	incs := v.Increments()
	nameEnd(t, v.Repo, incs[0].Stamp, incs[2], incs[2].Entry.Lineage)
	err := withRecent(0, func() error {
		_, err := retention.Prune(t.Context(), failing{v.Repo, incs[1].Entry.Name.Path()},
			retention.Options{Keep: retention.Keep{Last: 1}, Now: v.Now})
		return err
	})
	require.FileExists(t, v.Repo.Path(blob.Store.Path(0, tids[1])))
	require.ErrorIs(t, err, syscall.EIO)
}

func TestAFailedReadMakesAPruneOfAbridgedChainsRemoveNoMore(t *testing.T) {
	v, blobs := restoretest.NewVault(t), t.TempDir()
	for i := range 10 { // three chains with common blobs, and one with none of them
		v.Tick()
		if tid := restoretest.CommitBlobs(t, v.G, blobs, 0); i == 9 {
			require.NoError(t, v.G.Pack(tid))
		}
		v.Backup(func(o *incremental.BackupOptions) { o.Full, o.Blobs.Directory = i%3 == 0, blobs })
	}
	incs := v.Increments()
	nameEnd(t, v.Repo, incs[3].Stamp, incs[4], incs[4].Entry.Lineage)
	orphan := blob.Store.Path(0, incs[0].Entry.Data.LastTID+1)
	require.NoError(t, os.WriteFile(v.Repo.Path(orphan), nil, 0o644))
	var stay map[string]string
	readtest.Each(testkit.Size(251, 11), func(f *readtest.Fault) {
		dir := t.TempDir()
		defer os.RemoveAll(dir)
		require.NoError(t, os.CopyFS(dir, os.DirFS(string(v.Repo))))
		err := withRecent(0, func() error {
			_, err := retention.Prune(t.Context(), f.In(backend.Dir(dir)),
				retention.Options{Keep: keepOne.Keep, Orphans: true, Local: backend.Dir(dir), Now: nextWeek})
			return err
		})
		left := restoretest.Tree(t, dir)
		if stay == nil {
			require.NoError(t, err)
			require.NoFileExists(t, filepath.Join(dir, incs[6].File))
			require.NoFileExists(t, filepath.Join(dir, orphan))
			require.FileExists(t, filepath.Join(dir, blob.Store.Path(0, incs[4].Entry.Data.LastTID)))
			stay = left
		}
		for name := range stay {
			if _, err := os.Stat(v.Repo.Path(name)); err == nil {
				require.Contains(t, left, name, f.String())
			}
		}
	})
}

func TestAChainThatIsPrunedUnderACatalogIsAnError(t *testing.T) {
	v := restoretest.NewVault(t)
	chains(v, rand.New(rand.NewPCG(1, 2)), 2, 2, false)
	err := withRecent(0, func() error {
		c, err := catalog.Read(t.Context(), v.Repo, catalog.Options{})
		require.NoError(t, err)
		_, err = retention.Prune(t.Context(), v.Repo, retention.Options{Keep: retention.Keep{Last: 1}, Now: v.Now})
		require.NoError(t, err)
		for chain, err := range c.Recorded(t.Context()) {
			if err != nil {
				return err
			}
			require.NotEmpty(t, chain)
		}
		return nil
	})
	require.ErrorIs(t, err, fault.Gap)
}

func TestAnOutputIsComparedWithAnAbridgedChainThatEndsWithoutAnEntry(t *testing.T) {
	v := restoretest.NewVault(t)
	chains(v, rand.New(rand.NewPCG(1, 2)), 2, 3, false)
	incs := v.Increments()
	restoretest.Overwrite(t, v.Repo.Path(incs[1].Entry.Name.Path()), 3, []byte("x"))
	v.Remove(incs[2].File)
	v.Commit(1)
	out := filepath.Join(t.TempDir(), "Data.fs")
	require.NoError(t, os.WriteFile(out, v.Bytes(), 0o644))
	require.ErrorIs(t, withRecent(0, func() error {
		_, err := restore.Recover(t.Context(), restore.RecoverOptions{Source: v.Repo, Output: out,
			At: catalog.MomentAt(incs[1].Entry.Data.LastTID), Blobs: restore.BlobOptions{None: true}})
		return err
	}), fault.Diverged)
}

// counting counts the entries that are read.
type counting struct {
	backend.Dir
	entries *atomic.Int64
}

func (c counting) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if strings.HasPrefix(name, "log/") {
		c.entries.Add(1)
	}
	return c.Dir.Open(ctx, name)
}

func TestARecoveryReadsOnlyTheEndsOfTheChainsThatItDoesNotNeed(t *testing.T) {
	const count, deltas = 4, 24
	v := restoretest.NewVault(t)
	var old filestorage.TID
	for chain := range count {
		for i := range 1 + deltas {
			v.Commit(1)
			v.Backup(func(o *incremental.BackupOptions) { o.Full = i == 0 })
			if chain == 1 && i == deltas/2 {
				old = v.G.LastTID()
			}
		}
	}
	for tid, needed := range map[filestorage.TID]int{0: 1, old: 2} {
		src := counting{v.Repo, new(atomic.Int64)}
		require.NoError(t, withRecent(0, func() error {
			_, err := restore.Recover(t.Context(),
				restore.RecoverOptions{Source: src, Stdout: io.Discard, At: catalog.MomentAt(tid)})
			return err
		}))
		require.LessOrEqual(t, src.entries.Load(), int64(needed*(1+deltas)+5*count))
	}
}

func TestAVerificationReadsTheEntriesOfOneOldChainAtATime(t *testing.T) {
	v := restoretest.NewVault(t)
	chains(v, rand.New(rand.NewPCG(1, 2)), 3, 2, false)
	src, read, files := counting{v.Repo, new(atomic.Int64)}, []int64{}, []string{}
	o := verify.Options{Local: v.Repo, MaxTime: time.Nanosecond, Each: func(_ int, incs []verify.IncrementResult) {
		read = append(read, src.entries.Swap(0))
		for _, inc := range incs {
			files = append(files, inc.File)
		}
	}}
	for _, inc := range v.Increments() { // each run continues the last
		files, read = nil, nil
		require.NoError(t, withRecent(0, func() error {
			_, err := verify.Repository(t.Context(), src, o)
			return err
		}))
		require.Equal(t, []string{inc.File}, files)
		require.Equal(t, []int64{3, 0}, read[1:])
	}
}

func TestKnownDamageInAnAbridgedChainHoldsItsNeighbourOnlyIfItStays(t *testing.T) {
	v := restoretest.NewVault(t)
	chains(v, rand.New(rand.NewPCG(1, 2)), 5, 3, false)
	incs := v.Increments()
	nameEnd(t, v.Repo, incs[8].Stamp, incs[10], incs[10].Entry.Lineage)
	// The chains begin at 0, 4, 8, 12 and 16. The name retains 8 to 10, and the policy 12 to 19.
	for damaged, held := range map[int][]int{5: nil, 9: {4}, 13: {11}, 17: nil} {
		dir := backend.Dir(t.TempDir())
		require.NoError(t, os.CopyFS(string(dir), os.DirFS(string(v.Repo))))
		restoretest.Overwrite(t, dir.Path(incs[damaged].File), 20, []byte("damage"))
		_, err := verify.Repository(t.Context(), dir, verify.Options{Record: true})
		require.ErrorIs(t, err, fault.Corrupt)
		err = withRecent(0, func() error {
			_, err := retention.Prune(t.Context(), dir,
				retention.Options{Keep: retention.Keep{Last: 5}, CutChains: true, Now: v.Now})
			return err
		})
		if damaged == 17 {
			require.ErrorIs(t, err, fault.Corrupt, "the newest chain")
			continue
		}
		require.NoError(t, err, damaged)
		for _, expired := range []int{0, 4, 11} {
			_, err = os.Stat(dir.Path(incs[expired].File))
			require.Equal(t, slices.Contains(held, expired), err == nil, "%d is damaged: %d", damaged, expired)
		}
	}
}

func TestAVetoOfALaterBatchKeepsItAndTheRest(t *testing.T) {
	v := restoretest.NewVault(t)
	chains(v, rand.New(rand.NewPCG(1, 1)), 5, 3, false)
	incs, asked := v.Increments(), 0
	o := retention.Options{Keep: retention.Keep{Last: 1}, Now: v.Now}
	o.Veto = func(context.Context, func(string) bool, history.Name) error {
		if asked++; asked == 2 {
			return os.ErrNotExist
		}
		return nil
	}
	defer func(usual int) { catalog.Recent = usual }(catalog.Recent)
	catalog.Recent = 0
	res, err := retention.Prune(t.Context(), v.Repo, o)
	require.NoError(t, err)
	require.Equal(t, 2, asked)
	removed, saved := 0, 0
	for _, c := range res.Chains {
		if removed += c.Removed; slices.Contains(c.Reasons, "another copy") {
			saved++
		}
	}
	require.Positive(t, removed)
	require.Greater(t, saved, 1)
	require.Len(t, v.Increments(), len(incs)-removed)
}
