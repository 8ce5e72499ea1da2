package restore_test

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures/fixturetest"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
)

// twoChains has a chain of three increments and, after a pack, one of three.
func twoChains(t *testing.T) (v *restoretest.Vault, first, second []moment) {
	v = restoretest.NewVault(t)
	for range 3 {
		v.Commit(2)
		v.Backup()
	}
	first = moments(t, v.Bytes())
	require.NoError(t, v.G.Pack(first[5].tid))
	for range 3 {
		v.Commit(2)
		v.Backup()
	}
	return v, first, moments(t, v.Bytes())
}

// A piece is missing: what was before it can be recovered, what comes after it is refused, and the remedy works.
func TestAGapNamesWhatCanBeHad(t *testing.T) {
	damageEntry := func(v *restoretest.Vault, incs []repository.Increment, i int) {
		require.NoError(v.T, os.WriteFile(v.Repo.Path(entryPath(incs[i])), []byte("{"), 0o644))
		v.Remove(string(incs[3].Stamp) + ".dat") // which names the increment as well
	}
	for _, c := range []struct {
		name   string
		damage func(v *restoretest.Vault, incs []repository.Increment)
		whole  int // increments of the newest chain that are before the damage
	}{
		{"the last delta's file is missing", func(v *restoretest.Vault, incs []repository.Increment) {
			v.Remove(incs[5].File)
		}, 2},
		{"the last delta and its entry are missing", func(v *restoretest.Vault, incs []repository.Increment) {
			v.Remove(incs[5].File, entryPath(incs[5]))
		}, 2},
		{"a delta in the middle is missing", func(v *restoretest.Vault, incs []repository.Increment) {
			v.Remove(incs[4].File)
		}, 1},
		{"an entry in the middle cannot be read", func(v *restoretest.Vault, incs []repository.Increment) {
			damageEntry(v, incs, 4)
		}, 1},
		{"the last entry cannot be read", func(v *restoretest.Vault, incs []repository.Increment) {
			damageEntry(v, incs, 5)
		}, 2},
		{"a delta in the middle is a symbolic link", func(v *restoretest.Vault, incs []repository.Increment) {
			require.NoError(v.T, os.Rename(v.Repo.Path(incs[4].File), v.Repo.Path("elsewhere")))
			require.NoError(v.T, os.Symlink("elsewhere", v.Repo.Path(incs[4].File)))
		}, 1},
		{"the newest full is missing", func(v *restoretest.Vault, incs []repository.Increment) {
			v.Remove(incs[3].File)
		}, 0},
		{"the .dat cannot be read", func(v *restoretest.Vault, incs []repository.Increment) {
			dat := v.Repo.Path(string(incs[3].Stamp) + ".dat")
			require.NoError(v.T, os.WriteFile(dat, []byte("no\nlines\n"), 0o644))
		}, 3},
	} {
		t.Run(c.name, func(t *testing.T) {
			v, first, second := twoChains(t)
			incs := v.Increments()
			c.damage(v, incs)
			last := first[5].tid // that can still be had
			if c.whole > 0 {
				last = incs[2+c.whole].Entry.Data.LastTID
			}
			err := v.RequireGap(0, last)
			require.ErrorContains(t, err, "broken")
			for _, m := range first {
				v.RequireAt(m.tid, m.raw)
			}
			for _, m := range second {
				switch {
				case m.tid <= first[5].tid:
				case m.tid <= last:
					v.RequireAt(m.tid, m.raw)
				default:
					v.RequireGap(m.tid, last)
				}
			}
			v.RequireGap(second[len(second)-1].tid+1, last)
		})
	}
}

func entryPath(inc repository.Increment) string { return inc.Entry.Name.Path() }

// repozo's list has what an entry said, but for the stored file's hash.
func TestAnEntryThatCannotBeReadHidesNoIncrementThatRepozoLists(t *testing.T) {
	v, _, second := twoChains(t)
	incs := v.Increments()
	require.NoError(t, os.WriteFile(v.Repo.Path(entryPath(incs[5])), []byte("{"), 0o644))
	v.RequireAt(0, second[len(second)-1].raw)
}

func TestADateBeforeAGapCanBeHad(t *testing.T) {
	v, _, second := twoChains(t)
	incs := v.Increments()
	v.Remove(incs[5].File)
	until := func(s repository.Stamp) ([]byte, error) {
		var b bytes.Buffer
		_, err := restore.Recover(t.Context(), restore.RecoverOptions{Source: v.Repo, Stdout: &b, Until: s})
		return b.Bytes(), err
	}
	got, err := until(incs[4].Stamp)
	require.NoError(t, err)
	restoretest.RequireSame(t, second[len(second)-3].raw, got)
	// A date that ends early, as repozo takes them, is before the gap: strings are compared.
	_, err = until(incs[5].Stamp)
	require.ErrorIs(t, err, fault.Gap)
	_, err = until(incs[5].Stamp[:len(incs[5].Stamp)-1])
	require.NoError(t, err)
	_, err = until("2030")
	require.ErrorIs(t, err, fault.Gap)
	_, err = until("2023")
	require.ErrorIs(t, err, fault.Gap)
}

func TestAnEmptyRepositoryGivesNothing(t *testing.T) {
	v := restoretest.NewVault(t)
	v.RequireGap(0)
	v.RequireGap(1 << 60)
	require.NoError(t, os.WriteFile(v.Repo.Path("2024-03-01-10-00-00.deltafsz"), nil, 0o644))
	v.RequireGap(0)
}

// A master backs up twice; the node that is promoted then had only the first of both. The second is stale, whether the
// new master has backed up or not, and however the clocks compare.
func TestWhatAStaleMasterWroteIsNotRecovered(t *testing.T) {
	for _, kind := range []string{"delta", "full"} {
		t.Run("a "+kind, func(t *testing.T) {
			v := restoretest.NewVault(t)
			v.Commit(2)
			v.Backup()
			fork, common := v.Increments()[0].Entry, moments(t, v.Bytes())
			path := filepath.Join(t.TempDir(), "Data.fs")
			require.NoError(t, os.WriteFile(path, v.Bytes(), 0o644))
			v.Commit(2)
			v.Backup(func(o *incremental.BackupOptions) { o.Full = kind == "full" })
			stale := v.Increments()[1]
			require.EqualValues(t, kind, stale.Kind)
			v.RequireAt(0, v.Bytes())

			promoted := promote(t, v.Repo, *fork)
			require.FileExists(t, v.Repo.Path(stale.File))
			v.RequireAt(0, common[1].raw)
			v.RequireAt(stale.Entry.Data.LastTID, common[1].raw)
			require.NoError(t, v.G.Close())
			v.Clock = v.Clock.Add(-time.Hour) // the new master's clock is behind
			var err error
			v.G, err = fixturesOpen(path, v.Now)
			require.NoError(t, err)
			for range 2 {
				v.Commit(1)
				v.Backup(promoted)
			}
			for _, m := range moments(t, v.Bytes()) {
				v.RequireAt(m.tid, m.raw)
			}
			v.RequireAt(0, v.Bytes())
		})
	}
}

// A master died, or was refused, between the line in repozo's list and the entry. Only then is it unknown whose the
// increment is.
func TestWhatAStaleMasterOnlyListedIsNotRecovered(t *testing.T) {
	v := restoretest.NewVault(t)
	v.Commit(2)
	v.Backup()
	fork, common := v.Increments()[0].Entry, v.Bytes()
	v.Commit(2)
	v.Backup()
	unpublished := entryPath(v.Increments()[1])
	entry := restoretest.Read(t, v.Repo.Path(unpublished))
	v.Remove(unpublished)
	v.RequireAt(0, v.Bytes())
	promote(t, v.Repo, *fork)
	v.RequireAt(0, common)
	v.RequireAt(v.G.LastTID(), common)

	// The same for an entry that cannot be read.
	v.Remove(history.Name{Epoch: 1, Number: 2}.Path())
	require.NoError(t, os.WriteFile(v.Repo.Path(unpublished), entry[:9], 0o644))
	v.RequireAt(0, common)
}

// promote brings the promotion of a node to a log whose epoch 1 it has applied up to fork. The result makes a backup
// that of the node.
func promote(t *testing.T, repo backend.Dir, fork history.Record) func(*incremental.BackupOptions) {
	t.Helper()
	log := repository.OpenLog(repo)
	sight := log.Sight(t.Context(), history.Line{}, history.Hint{})
	require.NoError(t, sight.Err)
	head := sight.Epochs[0].Head
	node, id := uuid.NewString(), uuid.NewString()
	entry := func(k history.Kind, name history.Name, previous history.Ref) *history.Entry {
		e := &history.Entry{Format: history.Format, Lineage: fork.Lineage, Name: name, Previous: &previous, Kind: k,
			Host: "bms2", Path: "/srv/zeo/Data.fs", Node: node, Created: fork.Created, Version: "test",
			Promotion: &history.Promotion{ID: id}}
		return e
	}
	closed := entry(history.Closed, head.Next(), head)
	promoted := entry(history.Promoted, history.Name{Epoch: 2}, fork.Ref())
	promoted.Promotion.Boundary = &fork.Data.Boundary
	for _, e := range []*history.Entry{closed, promoted} {
		_, won, err := log.Append(t.Context(), e)
		require.NoError(t, err)
		require.True(t, won)
	}
	zeros, err := log.Zeros(t.Context(), promoted.Ref())
	require.NoError(t, err)
	return func(o *incremental.BackupOptions) {
		o.Node = history.Node{ID: node, Lineage: fork.Lineage, Role: history.Master,
			Line: history.Line{At: promoted.Ref(), Turns: zeros.Turns()}}
		o.Zeros, o.Adopt = zeros, true // this process is not on bms2
	}
}

func TestTwoDatabasesInOneRepositoryAreRefused(t *testing.T) {
	v, other := restoretest.NewVault(t), restoretest.NewVault(t)
	v.Commit(2)
	v.Backup()
	other.Clock = v.Clock.Add(time.Hour)
	for range 2 {
		other.Commit(2)
		other.Backup()
	}
	strange := other.Increments()[1]
	for _, n := range []string{strange.File, entryPath(strange)} {
		require.NoError(t, os.WriteFile(v.Repo.Path(n), restoretest.Read(t, other.Repo.Path(n)), 0o644))
	}
	for _, at := range []filestorage.TID{0, v.G.LastTID(), other.G.LastTID()} {
		got, err := v.At(at)
		require.ErrorIs(t, err, fault.Diverged)
		require.NotEmpty(t, fault.Next(err))
		require.Empty(t, got)
	}
}

func TestAChainOfRepozoThatCannotBeReadDoesNotHideAnother(t *testing.T) {
	v := restoretest.NewVault(t)
	v.Commit(2)
	v.Backup()
	first := v.Increments()[0]
	v.Commit(2)
	v.Backup(restoretest.AsFull)
	all := moments(t, v.Bytes())
	v.Remove(entryPath(first)) // now as repozo would have made it
	v.RequireAt(all[1].tid, all[1].raw)
	require.NoError(t, os.WriteFile(v.Repo.Path(first.File), []byte("damaged"), 0o644))
	for _, m := range all {
		v.RequireAt(m.tid, m.raw) // the full has it too
	}
	_, err := v.At(all[0].tid - 1)
	require.ErrorIs(t, err, fault.Corrupt, "the damaged chain may have had it")
}

func TestARecoveryEndsWithItsContext(t *testing.T) {
	r := newRecoveries(t)
	for _, how := range outputs {
		before := r.before(how)
		ctx, cancel := context.WithCancel(t.Context())
		_, err := restore.Recover(
			ctx,
			restore.RecoverOptions{Source: r.Repo, Output: r.out, Progress: func(int64, int64) { cancel() }},
		)
		require.ErrorIs(t, err, context.Canceled)
		requireUnchanged(t, before, filepath.Dir(r.out))
	}
}

// A run of repozo -Q that died before it listed its delta: the next run has continued from the list, so that its delta
// holds the same transactions again.
func TestAnIncrementThatRepozoBackedUpAgainIsNotTakenTwice(t *testing.T) {
	repo := backend.Dir(fixturetest.Copy(t, "repozo/plain"))
	raw := restoretest.Read(t, repo.Path("2024-12-31-23-59-59.deltafs"))
	died := repo.Path("2024-12-31-23-59-58.deltafs")
	require.NoError(t, os.WriteFile(died, raw, 0o644))
	requireEveryDate(t, repo, "plain")
}

func TestADamagedIncrementThatNoDatListsIsNamed(t *testing.T) {
	repo := backend.Dir(fixturetest.Copy(t, "repozo/plain"))
	require.NoError(t, os.Remove(repo.Path("2024-03-02-01-00-00.dat")))
	last := repo.Path("2024-12-31-23-59-59.deltafs")
	require.NoError(t, os.Truncate(last, 100))
	recovered := func(until repository.Stamp) (int, error) {
		var b bytes.Buffer
		_, err := restore.Recover(t.Context(), restore.RecoverOptions{Source: repo, Stdout: &b, Until: until})
		return b.Len(), err
	}
	n, err := recovered("")
	require.ErrorIs(t, err, fault.Gap)
	require.ErrorContains(t, err, "2024-12-31-23-59-59.deltafs")
	require.Zero(t, n)
	require.Contains(t, fault.Next(err), "zodbrepl repozo -R -D 2024-03-02-02-00-00 -r "+repo.String()+" -o FILE")
	n, err = recovered("2024-03-02-02-00-00")
	require.NoError(t, err)
	require.Equal(t, 843, n)
	// Without its full, a delta is of no use.
	require.NoError(t, os.Remove(repo.Path("2024-03-02-01-00-00.fs")))
	_, err = recovered("")
	require.ErrorIs(t, err, fault.Gap)
	require.ErrorContains(t, err, "full")
}

// With a log, what no entry names may be a stale master's.
func TestWhatNoEntryNamesIsLeftOutAndNamed(t *testing.T) {
	v := restoretest.NewVault(t)
	v.Commit(2)
	v.Backup()
	want := v.Bytes()
	v.Commit(2)
	v.Backup()
	incs := v.Increments()
	v.Remove(entryPath(incs[1]), string(incs[0].Stamp)+".dat")
	var out, log bytes.Buffer
	_, err := restore.Recover(t.Context(), restore.RecoverOptions{Source: v.Repo, Stdout: &out,
		Log: slog.New(slog.NewTextHandler(&log, nil))})
	require.NoError(t, err)
	restoretest.RequireSame(t, want, out.Bytes())
	require.Contains(t, log.String(), incs[1].File)
	// The files alone are enough.
	require.NoError(t, os.RemoveAll(v.Repo.Path("log")))
	v.RequireAt(0, v.Bytes())
}

func TestListNamesWhatNoDatLists(t *testing.T) {
	repo := backend.Dir(fixturetest.Copy(t, "repozo/plain"))
	require.NoError(t, os.Remove(repo.Path("2024-03-02-01-00-00.dat")))
	l, err := repository.List(t.Context(), repo)
	require.NoError(t, err)
	require.Len(t, l.Problems, 3)
	require.Contains(t, l.Problems[0], "2024-03-02-01-00-00.fs: no .dat lists it")
}

// A clock went back: the fourth transaction has a lower tid than the third, and its moment is before the third.
func TestTransactionsThatAMomentLeavesOutAreNamed(t *testing.T) {
	raw := restoretest.Read(t, fixturetest.Path(t, "tid-reduction.fs"))
	txns := fixturetest.Facts(t, "tid-reduction.fs").Transactions
	for name, ends := range map[string][]int64{
		"in one increment":     {int64(len(raw))},
		"in another increment": {txns[3].Pos, int64(len(raw))},
	} {
		t.Run(name, func(t *testing.T) {
			v, path := restoretest.NewVault(t), filepath.Join(t.TempDir(), "Data.fs")
			for _, end := range ends {
				require.NoError(t, os.WriteFile(path, raw[:end], 0o644))
				v.BackupOf(path)
			}
			recovered := func(tid filestorage.TID) (size int, warnings string) {
				var out, log bytes.Buffer
				_, err := restore.Recover(t.Context(), restore.RecoverOptions{Source: v.Repo, Stdout: &out,
					At: catalog.MomentAt(tid), Log: slog.New(slog.NewTextHandler(&log, nil))})
				require.NoError(t, err)
				return out.Len(), log.String()
			}
			size, warnings := recovered(txns[3].TID)
			require.EqualValues(t, txns[2].Pos, size)
			require.Contains(t, warnings, "a clock went back")
			if len(ends) == 1 {
				require.Contains(t, warnings, "transactions=1 tid="+txns[2].TID.String())
			}
			size, warnings = recovered(txns[2].TID)
			require.EqualValues(t, txns[4].Pos, size)
			require.Empty(t, warnings)
		})
	}
}
