package restore_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures/fixturetest"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
)

// Files of the real ZODB are backed up two transactions at a time; every transaction is then recovered, by tid and
// by time, and held to where ZODB says that it ends.
func TestEveryTransactionOfRealFilesIsRecovered(t *testing.T) {
	for _, name := range []string{"plain.fs", "fs21.fs", "undo.fs", "packed-before.fs", "packed.fs", "empty-txn.fs",
		"large.fs", "undone.fs", "blobs.fs", "tail-voted.fs", "tail-garbage.fs"} {
		t.Run(name, func(t *testing.T) {
			facts := fixturetest.Facts(t, name)
			raw, err := os.ReadFile(fixturetest.Path(t, name))
			require.NoError(t, err)
			v := restoretest.NewVault(t)
			v.Clock = v.Clock.AddDate(1, 0, 0)
			path := filepath.Join(t.TempDir(), "Data.fs")
			txns := facts.Transactions
			end := func(i int) int64 { return txns[i].Pos + int64(txns[i].Length) + 8 }
			for i := 1; i < len(txns); i += 2 {
				require.NoError(t, os.WriteFile(path, raw[:end(i)], 0o644))
				v.BackupOf(path)
			}
			require.NoError(t, os.WriteFile(path, raw, 0o644))
			v.BackupOf(path)
			require.GreaterOrEqual(t, len(v.Increments()), len(txns)/2)
			for i, txn := range txns {
				want := raw[:end(i)]
				if i+1 < len(txns) && txns[i+1].Status == "p" {
					if i%2 == 1 { // this state was backed up
						v.RequireAt(txn.TID, want)
					} else {
						v.RequireGap(txn.TID)
					}
					v.RequireGap(txn.TID + 1)
					continue
				}
				v.RequireAt(txn.TID, want)
				v.RequireAt(txn.TID+1, want)
				if i > 0 && txn.Status != "p" {
					v.RequireAt(txn.TID-1, raw[:end(i-1)])
				}
				out := filepath.Join(t.TempDir(), "Data.fs")
				at := restoretest.Moment(t, txn.TID.Time().Format("2006-01-02T15:04:05.000000000Z07:00"))
				res, err := restore.Recover(t.Context(), restore.RecoverOptions{Source: v.Repo, Output: out, At: at,
					Blobs: restore.BlobOptions{None: true}})
				require.NoError(t, err)
				require.Equal(t, txn.TID, res.LastTID)
				require.Equal(t, txn.TID.Time(), res.LastTime)
				require.EqualValues(t, i+1, res.Transactions)
				require.EqualValues(t, len(want), res.Size)
				restoretest.RequireSame(t, want, restoretest.Read(t, out))
				requireIndexed(t, out)
				requireClean(t, out)
			}
			v.RequireGap(txns[0].TID - 1)
			v.RequireAt(0, raw[:end(len(txns)-1)])
			v.RequireAt(txns[len(txns)-1].TID+1<<40, raw[:end(len(txns)-1)])
		})
	}
}

func TestADataFsOfOnlyTheMagicIsRecovered(t *testing.T) {
	v := restoretest.NewVault(t)
	v.Backup()
	v.RequireAt(0, []byte("FS30"))
	out := filepath.Join(t.TempDir(), "Data.fs")
	res, err := restore.Recover(t.Context(), restore.RecoverOptions{Source: v.Repo, Output: out})
	require.NoError(t, err)
	require.Zero(t, res.LastTID)
	require.Equal(t, "FS30", string(restoretest.Read(t, out)))
	// With transactions in a delta behind it, a moment before them is before everything.
	v.Commit(2)
	v.Backup()
	ms := moments(t, v.Bytes())
	err = v.RequireGap(ms[0].tid-1, ms[0].tid)
	require.ErrorContains(t, err, "before the first transaction")
	v.RequireAt(ms[0].tid, ms[0].raw)
}

// The history of one database over deltas, a forced full and packs. Each moment is had from the chain that was
// current then.
func TestEveryMomentOverChainsAndPacks(t *testing.T) {
	v := restoretest.NewVault(t)
	v.Commit(4)
	v.Backup()
	v.Commit(3)
	v.Backup()
	forced := len(moments(t, v.Bytes()))
	v.Commit(2) // backed up by the forced full only
	v.Backup(restoretest.AsFull)
	v.Commit(2)
	v.Backup()
	first := moments(t, v.Bytes())
	require.Greater(t, len(first), forced+3)
	v.Commit(3) // never backed up before the pack
	lost := moments(t, v.Bytes())[len(first):]
	require.NoError(t, v.G.Pack(lost[1].tid))
	require.NoError(t, os.Remove(v.G.Path()+".old")) // else the next backup saves them
	v.Commit(2)
	require.Equal(t, "full", v.Backup().Action)
	v.Commit(2)
	v.Backup()
	second := moments(t, v.Bytes())
	require.NoError(t, v.G.Pack(second[len(second)-1].tid))
	v.Commit(1)
	require.Equal(t, "full", v.Backup().Action)
	v.Commit(2)
	v.Backup()
	third := moments(t, v.Bytes())
	require.Equal(t, lost[1].tid, v.Increments()[4].Entry.Data.PackedTo)

	last := first[len(first)-1].tid
	for _, m := range first {
		v.RequireAt(m.tid, m.raw)
		if m.tid != last {
			v.RequireAt(m.tid+1, m.raw)
		}
	}
	v.RequireGap(first[0].tid-1, first[0].tid)
	// Between the last backup and what the pack left, nothing can be had, and both sides are named.
	err := v.RequireGap(last+1, last, lost[1].tid)
	require.ErrorContains(t, err, "removed by a pack")
	v.RequireGap(lost[0].tid, last, lost[1].tid)
	v.RequireGap(lost[1].tid-1, last, lost[1].tid)
	for _, m := range second {
		if m.tid >= lost[1].tid {
			v.RequireAt(m.tid, m.raw)
		}
	}
	for _, m := range third {
		if m.tid > second[len(second)-1].tid {
			v.RequireAt(m.tid, m.raw)
		}
	}
	v.RequireAt(0, third[len(third)-1].raw)
	v.RequireAt(third[len(third)-1].tid+1, third[len(third)-1].raw)
}

func TestTheChainOfThatTimeGivesAMomentAndTheNextOnlyWhatItLacks(t *testing.T) {
	v := restoretest.NewVault(t)
	v.Commit(2)
	v.Backup()
	v.Commit(2)
	v.Backup(restoretest.AsFull) // no pack: it holds the same and more
	all := moments(t, v.Bytes())
	incs := v.Increments()
	for i, m := range all {
		o := restore.RecoverOptions{Source: v.Repo, DryRun: true, At: catalog.MomentAt(m.tid)}
		res, err := restore.Recover(t.Context(), o)
		require.NoError(t, err)
		require.Equal(t, incs[i/2].Stamp, res.Chain, "transaction %d", i)
	}
	// When the chain of that time is gone, the next gives it too.
	v.Remove(incs[0].File)
	for _, m := range all {
		v.RequireAt(m.tid, m.raw)
	}
}

// The master was recovered to an older moment and continued from there. What it gave up can still be had.
func TestWhatARecoveryOfTheMasterHasUndoneCanBeHad(t *testing.T) {
	v := restoretest.NewVault(t)
	v.Commit(4)
	v.Backup()
	given := moments(t, v.Bytes())
	require.NoError(t, v.G.Close())
	require.NoError(t, os.WriteFile(v.G.Path(), given[1].raw, 0o644))
	var err error
	v.G, err = fixturesOpen(v.G.Path(), v.Now)
	require.NoError(t, err)
	v.Commit(2)
	require.Equal(t, "full", v.Backup(restoretest.Replaced).Action)
	for _, m := range given {
		v.RequireAt(m.tid, m.raw)
	}
	for _, m := range moments(t, v.Bytes())[2:] {
		v.RequireAt(m.tid, m.raw)
	}
}

// Tids and stamps are of different clocks: a database whose clock is ahead of that of the backups.
func TestAMomentIsFoundWhenTheClocksDisagree(t *testing.T) {
	for _, skew := range []time.Duration{-24 * time.Hour, 24 * time.Hour} {
		t.Run(skew.String(), func(t *testing.T) {
			v := restoretest.NewVault(t)
			wrong := func(o *incremental.BackupOptions) { o.Now = func() time.Time { return v.Clock.Add(skew) } }
			v.Commit(3)
			v.Backup(wrong)
			first := moments(t, v.Bytes())
			require.NoError(t, v.G.Pack(first[2].tid))
			v.Commit(2)
			require.Equal(t, "full", v.Backup(wrong).Action)
			second := moments(t, v.Bytes())
			for _, m := range first[:2] {
				v.RequireAt(m.tid, m.raw)
			}
			for _, m := range second[len(second)-2:] {
				v.RequireAt(m.tid, m.raw)
			}
		})
	}
}

// golden is what the real repozo recovers from the repositories that it made.
type golden struct {
	Repository string `json:"repository"`
	Files      []any  `json:"files"`
	Recover    []struct {
		Date        *string `json:"date"`
		Error       *string `json:"error"`
		Size        *int64  `json:"size"`
		SHA256      *string `json:"sha256"`
		IndexSHA256 *string `json:"index_sha256"`
	} `json:"recover"`
}

func hexSum(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

// lists are states of a .dat. Repozo recovers by the names of the files, whatever it says.
var lists = map[string]func(lines []string) []string{
	"whole":                  func(lines []string) []string { return lines },
	"lost":                   func([]string) []string { return nil },
	"damaged":                func(lines []string) []string { return append([]string{"rubbish\n"}, lines...) },
	"without its first line": func(lines []string) []string { return lines[1:] },
	"without its last line":  func(lines []string) []string { return lines[:len(lines)-1] },
	"without a line within": func(lines []string) []string {
		return slices.Delete(lines, len(lines)/2, len(lines)/2+1)
	},
	"of Windows": func(lines []string) []string {
		for i, l := range lines {
			lines[i] = `D:\zodb backups\` + filepath.Base(l)
		}
		return lines
	},
}

func TestRepositoriesOfRepozoAreRecoveredAtEveryDate(t *testing.T) {
	for row, list := range slices.Sorted(maps.Keys(lists)) {
		change := lists[list]
		for _, name := range restoretest.Sample([]string{"gzip", "plain", "mixed"}, 3, row) {
			t.Run(fmt.Sprintf("%s, its .dat %s", name, list), func(t *testing.T) {
				repo := backend.Dir(fixturetest.Copy(t, "repozo/"+name))
				dats, err := filepath.Glob(repo.Path("*.dat"))
				require.NoError(t, err)
				for _, dat := range dats {
					lines := change(strings.SplitAfter(strings.TrimSpace(string(restoretest.Read(t, dat))), "\n"))
					require.NoError(t, os.Remove(dat))
					if text := strings.Join(lines, ""); text != "" {
						require.NoError(t, os.WriteFile(dat, []byte(text), 0o644))
					}
				}
				requireEveryDate(t, repo, name)
			})
		}
	}
}

// requireEveryDate requires of a copy of fixtures/data/repozo/name what the real repozo recovers from it.
func requireEveryDate(t *testing.T, repo backend.Dir, name string) {
	var want golden
	fixturetest.JSON(t, "repozo/"+name+".json", &want)
	for _, w := range want.Recover {
		date := ""
		if w.Date != nil {
			date = *w.Date
		}
		t.Run(fmt.Sprintf("at %q", date), func(t *testing.T) {
			out := filepath.Join(t.TempDir(), "Data.fs")
			before := restoretest.Tree(t, string(repo))
			res, err := restore.Recover(
				t.Context(),
				restore.RecoverOptions{Source: repo, Output: out, Until: repository.Stamp(date)},
			)
			require.Equal(t, before, restoretest.Tree(t, string(repo)))
			if w.Error != nil {
				require.ErrorIs(t, err, fault.Gap)
				require.Contains(t, strings.ToLower(err.Error()), strings.ToLower(*w.Error))
				require.NoFileExists(t, out)
				return
			}
			require.NoError(t, err)
			require.Equal(t, *w.Size, res.Size)
			require.Equal(t, *w.SHA256, hexSum(restoretest.Read(t, out)))
			require.Equal(
				t,
				*w.IndexSHA256,
				hexSum(restoretest.Read(t, out+".index")),
				"FileStorage's own index of that moment",
			)
			requireIndexed(t, out)
		})
	}
}

// What repozo made has no entries: which transactions are in it must be read.
func TestEveryMomentOfARepositoryOfRepozo(t *testing.T) {
	v := restoretest.NewVault(t)
	v.Repo = backend.Dir(fixturetest.Copy(t, "repozo/gzip"))
	recovered := func(until repository.Stamp) []byte {
		var b bytes.Buffer
		_, err := restore.Recover(t.Context(), restore.RecoverOptions{Source: v.Repo, Stdout: &b, Until: until})
		require.NoError(t, err)
		return b.Bytes()
	}
	check := func() {
		t.Helper()
		first, second := moments(t, recovered("2024-03-03-01-00-00")), moments(t, recovered("2030"))
		for _, m := range first {
			v.RequireAt(m.tid, m.raw)
		}
		last := first[len(first)-1].tid
		v.RequireGap(first[0].tid-1, first[0].tid)
		for _, m := range second {
			switch {
			case m.tid > last && m.gone:
				v.RequireGap(m.tid, last)
			case m.tid > last:
				v.RequireAt(m.tid, m.raw)
			}
		}
		v.RequireAt(0, second[len(second)-1].raw)
	}
	check()
	// Then zodbrepl continues with it: the newest chain gets entries, the old one has none.
	path := filepath.Join(t.TempDir(), "Data.fs")
	require.NoError(t, os.WriteFile(path, recovered("2030"), 0o644))
	require.NoError(t, v.G.Close())
	var err error
	v.Clock = time.Date(2024, 4, 1, 0, 0, 0, 0, time.UTC)
	v.G, err = fixturesOpen(path, v.Now)
	require.NoError(t, err)
	v.Commit(2)
	require.Equal(t, "delta", v.Backup().Action)
	v.Commit(2)
	require.Equal(t, "delta", v.Backup().Action)
	check()
	all := moments(t, v.Bytes())
	for _, m := range all[len(all)-5:] {
		v.RequireAt(m.tid, m.raw)
	}
}

func TestADryRunChangesNothing(t *testing.T) {
	v := restoretest.NewVault(t)
	v.Commit(3)
	v.Backup()
	v.Commit(3)
	v.Backup()
	all := moments(t, v.Bytes())
	dir := t.TempDir()
	out := filepath.Join(dir, "Data.fs")
	require.NoError(t, os.WriteFile(out, []byte("old"), 0o644))
	repo, there := restoretest.Tree(t, string(v.Repo)), restoretest.Tree(t, dir)
	for _, c := range []struct {
		at           filestorage.TID
		increments   int
		transactions int64
		last         filestorage.TID
	}{
		{0, 2, 6, all[5].tid},
		{all[5].tid, 2, 6, all[5].tid},
		{all[4].tid, 2, 5, all[4].tid},
		{all[2].tid, 1, 3, all[2].tid},
		{all[1].tid, 1, 2, all[1].tid},
	} {
		res, err := restore.Recover(
			t.Context(),
			restore.RecoverOptions{Source: v.Repo, Output: out, At: catalog.MomentAt(c.at), DryRun: true},
		)
		require.NoError(t, err)
		require.Len(t, res.Increments, c.increments)
		require.Equal(t, c.transactions, res.Transactions)
		require.Equal(t, c.last, res.LastTID)
		require.True(t, res.DryRun)
		require.Equal(t, repo, restoretest.Tree(t, string(v.Repo)))
		require.Equal(t, there, restoretest.Tree(t, dir))
	}
	_, err := restore.Recover(
		t.Context(),
		restore.RecoverOptions{Source: v.Repo, At: catalog.MomentAt(all[0].tid - 1), DryRun: true},
	)
	require.ErrorIs(t, err, fault.Gap)
}

func TestStandardOutputIsTheFile(t *testing.T) {
	v := restoretest.NewVault(t)
	v.Commit(5)
	v.Backup()
	ms := moments(t, v.Bytes())
	var b bytes.Buffer
	res, err := restore.Recover(
		t.Context(),
		restore.RecoverOptions{Source: v.Repo, Stdout: &b, At: catalog.MomentAt(ms[2].tid)},
	)
	require.NoError(t, err)
	restoretest.RequireSame(t, ms[2].raw, b.Bytes())
	require.Equal(t, ms[2].tid, res.LastTID, "the result tells what was written")
	require.EqualValues(t, 3, res.Transactions)
	_, err = restore.Recover(t.Context(), restore.RecoverOptions{Source: v.Repo, Stdout: failingWriter{}})
	require.ErrorIs(t, err, os.ErrClosed)
	require.ErrorContains(t, err, "is incomplete")
	_, err = restore.Recover(t.Context(), restore.RecoverOptions{Source: v.Repo})
	require.ErrorIs(t, err, fault.Usage)
}

type failingWriter struct{}

func (failingWriter) Write([]byte) (int, error) { return 0, os.ErrClosed }

// The advice for a damaged increment helps also when Data.fs is lost.
func TestADamagedIncrementNamesTheNewestMomentThatCanBeRecovered(t *testing.T) {
	for _, missing := range []bool{false, true} {
		v := restoretest.NewVault(t)
		var states [][]byte
		for range 4 {
			v.Commit(2)
			v.Backup()
			states = append(states, v.Bytes())
		}
		file := v.Repo.Path(v.Increments()[2].File)
		if missing {
			require.NoError(t, os.Remove(file))
		} else {
			restoretest.Change(t, file, func(b []byte) []byte { b[len(b)/2] ^= 1; return b })
		}
		_, err := restore.Recover(t.Context(), restore.RecoverOptions{Source: v.Repo,
			Output: filepath.Join(t.TempDir(), "Data.fs")})
		require.Error(t, err)
		at := regexp.MustCompile(`--at (\S+)`).FindStringSubmatch(fault.Next(err))
		require.NotNil(t, at, "%v: %s", err, fault.Next(err))
		moment := restoretest.Moment(t, at[1])
		v.RequireAt(moment.TID, states[1])
	}
}
