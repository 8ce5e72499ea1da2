package catalog_test

import (
	"context"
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
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testkit"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
)

// withRecent returns the answer of ask if only the chains of so many entries are whole.
func withRecent[T any](recent int, ask func() T) T {
	defer func(usual int) { catalog.Recent = usual }(catalog.Recent)
	catalog.Recent = recent
	return ask()
}

// chains backs up a history with blobs, packs and a name, and returns its tids.
func chains(v *restoretest.Vault, rng *rand.Rand, count, deltas int) (tids []filestorage.TID) {
	blobs := v.T.TempDir()
	for range count {
		for i := range 1 + deltas {
			v.Clock = v.Clock.Add(time.Duration(1+rng.IntN(12)) * time.Hour)
			tids = append(tids, restoretest.CommitBlobs(v.T, v.G, blobs, filestorage.OID(1+rng.IntN(3))))
			if i == 0 && len(tids) > 4 && rng.IntN(2) == 0 {
				require.NoError(v.T, v.G.Pack(tids[len(tids)-2]))
			}
			v.Backup(func(o *incremental.BackupOptions) { o.Full, o.Blobs.Directory = i == 0, blobs })
		}
	}
	return tids
}

func TestAnAbridgedHistoryGivesTheAnswersOfTheWholeOne(t *testing.T) {
	rng := rand.New(rand.NewPCG(testkit.Seed(t), 1))
	for round := range testkit.Size(8, 80) {
		v := restoretest.NewVault(t)
		tids := chains(v, rng, 4, 3)
		inc := v.Increments()[rng.IntN(12)]
		switch round % 5 {
		case 1:
			v.Remove(inc.File)
		case 2:
			v.Remove(inc.Entry.Name.Path())
		case 3:
			restoretest.Overwrite(t, v.Repo.Path(inc.Entry.Name.Path()), 3, []byte("x"))
		case 4:
			v.Remove(inc.Entry.Data.Blobs.File)
		}
		keep := retention.Options{Keep: retention.Keep{Last: 1 + rng.IntN(8), Daily: rng.IntN(3)},
			CutChains: rng.IntN(2) == 0, Now: v.Now}
		answers := func() map[string]any {
			all := map[string]any{}
			for _, tid := range append(tids, 0) {
				got, err := v.At(tid)
				all["recover "+tid.String()] = fmt.Sprint(len(got), fault.ExitCode(err))
			}
			c, err := catalog.Read(t.Context(), v.Repo, catalog.Options{})
			require.NoError(t, err)
			listing, err := c.Repo.List(t.Context(), func(*repository.ListedChain) {})
			slices.Sort(listing.Problems)
			all["list"] = []any{listing, err}
			for _, err := range c.Each(t.Context(), c.Stored) {
				require.NoError(t, err)
			}
			line, err := c.Timeline(t.Context())
			require.NoError(t, err)
			all["ranges"] = line.Ranges()
			for _, keep.DryRun = range []bool{true, false} {
				dir := filepath.Join(t.TempDir(), "repo")
				require.NoError(t, os.CopyFS(dir, os.DirFS(string(v.Repo))))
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
			require.Equal(t, want, abridged[question], "round %d, %s, fault at %s", round, question, inc.File)
		}
	}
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
				restore.RecoverOptions{Source: src, Stdout: io.Discard, At: restore.MomentAt(tid)})
			return err
		}))
		require.LessOrEqual(t, src.entries.Load(), int64(needed*(1+deltas)+5*count))
	}
}
