package incremental

import (
	"crypto/md5"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/fixtures/fixturetest"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/testing/testkit"
)

// repozoFacts is what the real repozo says of a repository that it made.
type repozoFacts struct {
	Repository string `json:"repository"`
	Files      []struct {
		Dat          string `json:"dat"`
		File         string `json:"file"`
		Start        int64  `json:"start"`
		End          int64  `json:"end"`
		MD5          string `json:"md5"`
		StoredSize   int64  `json:"stored_size"`
		StoredSHA256 string `json:"stored_sha256"`
	} `json:"files"`
	Recover []struct {
		Date   *string `json:"date"`
		Error  *string `json:"error"`
		Size   *int64  `json:"size"`
		SHA256 *string `json:"sha256"`
		Index  *string `json:"index_sha256"`
	} `json:"recover"`
}

func TestRepositoriesThatTheRealRepozoMade(t *testing.T) {
	for _, name := range []string{"gzip", "plain", "mixed"} {
		t.Run(name, func(t *testing.T) {
			var facts repozoFacts
			fixturetest.JSON(t, "repozo/"+name+".json", &facts)
			dir := backend.Dir(fixturetest.Copy(t, "repozo/"+name))
			before := contents(t, dir)

			repo, err := repository.Open(t.Context(), dir)
			require.NoError(t, err)
			chains, others, err := repo.Chains(t.Context())
			require.NoError(t, err)
			require.Empty(t, others)
			i := 0
			for _, c := range chains {
				require.Empty(t, c.Problems)
				for _, inc := range c.Increments {
					f := facts.Files[i]
					i++
					require.Equal(t, f.Dat, string(c.Stamp)+".dat")
					want, _ := repository.ParseFileName(f.File)
					want.Start, want.End, want.MD5 = f.Start, f.End, f.MD5
					require.Equal(t, want, inc)
					require.Equal(t, strings.HasSuffix(f.File, "z"), inc.Codec() == "gzip")
					require.Equal(t, f.Start == 0, inc.Kind == history.Full)
				}
			}
			require.Equal(t, len(facts.Files), i)

			res, err := verify.Repository(t.Context(), dir, verify.Options{})
			require.NoError(t, err)
			require.True(t, res.OK)
			res, err = verify.Repository(t.Context(), dir, verify.Options{Quick: true})
			require.NoError(t, err)
			require.True(t, res.OK)
			l, err := repository.List(t.Context(), dir)
			require.NoError(t, err)
			require.Empty(t, l.Problems)
			require.Len(t, l.Chains, len(chains))
			require.Equal(t, facts.Files[0].File, l.Chains[0].Increments[0].File)
			require.Zero(t, l.Chains[0].Increments[0].Entry)
			require.Empty(t, l.Lineage)
			require.Equal(t, before, contents(t, dir), "reading changes nothing")

			// The next backup continues with it.
			newest := lastChain(t, dir)
			sum := sha256.Sum256(newest)
			require.Equal(t, *facts.Recover[0].SHA256, hex.EncodeToString(sum[:]))
			data := filepath.Join(t.TempDir(), "Data.fs")
			require.NoError(t, os.WriteFile(data, newest, 0o644))
			now := time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)
			o := BackupOptions{Data: data, Repository: dir, Now: func() time.Time { return now }, Version: "test"}
			b, err := Backup(t.Context(), o)
			require.NoError(t, err)
			require.Equal(t, "none", b.Action)
			last := chains[len(chains)-1]
			incs := incrementsOf(t, dir)
			require.Len(t, incs, len(last.Increments), "the newest chain only")
			for i, inc := range incs {
				f, d := facts.Files[len(facts.Files)-len(incs)+i], inc.Entry.Data
				require.Equal(t, f.File, d.File)
				require.Equal(t, f.StoredSize, d.StoredSize)
				require.Equal(t, f.StoredSHA256, d.StoredSHA256.String())
				require.Equal(t, f.MD5, d.MD5)
				require.Equal(t, incs[0].Entry.Name, d.Chain)
				require.Equal(t, b.Lineage, inc.Entry.Lineage)
			}
			now = now.Add(time.Hour)
			g, err := fixtures.Open(data, fixtures.Options{Now: func() time.Time { return now }})
			require.NoError(t, err)
			_, err = g.Commit("admin", "after repozo", fixtures.Record{OID: 99, Data: []byte("data")})
			require.NoError(t, err)
			require.NoError(t, g.Close())
			b, err = Backup(t.Context(), o)
			require.NoError(t, err)
			require.Equal(t, "delta", b.Action)
			raw, err := os.ReadFile(data)
			require.NoError(t, err)
			testkit.RequireSame(t, raw, lastChain(t, dir))
			testkit.RequireSame(t, raw, repozoRecovers(t, dir))
			repozoVerifies(t, dir)
			res, err = verify.Repository(t.Context(), dir, verify.Options{})
			require.NoError(t, err)
			require.True(t, res.OK)
			for name, what := range before {
				if !strings.HasSuffix(name, layout.DatExt) {
					require.Equal(t, what, contents(t, dir)[name], "repozo's files are not touched")
				}
			}
		})
	}
}

// repozo does what repozo -B does: with nothing but the listing and the .dat it continues the newest chain, or begins
// one.
func (w *world) repozo(full bool) {
	w.t.Helper()
	w.now = w.now.Add(time.Hour)
	raw, files := w.committed(), repozoFiles(w.t, w.repo)
	name, from := string(repository.StampAt(w.now))+".fsz", 0
	chain := string(repository.StampAt(w.now)) + layout.DatExt
	if !full {
		chain = string(repository.StampOf(files[0])) + layout.DatExt
		name, from = string(repository.StampAt(w.now))+".deltafsz", len(repozoRecovers(w.t, w.repo))
	}
	sum := md5.Sum(raw[from:])
	writeFile(w.t, w.repo.Path(name), string(testkit.ForeignGzip(raw[from:], gzip.Header{})))
	line := fmt.Sprintf("%s %d %d %x\n", w.repo.Path(name), from, len(raw), sum)
	if full {
		writeFile(w.t, w.repo.Path(chain), line)
		return
	}
	appendTo(w.t, w.repo.Path(chain), line)
}

func TestRepozoAndZodbreplWriteInTurns(t *testing.T) {
	for _, promoted := range []bool{false, true} {
		w := newWorld(t)
		node := func(*BackupOptions) {}
		w.grow(3)
		w.backup()
		if promoted {
			w, node = w.promote(incrementsOf(t, w.repo)[0])
			w.backup(node)
		}
		for i, turn := range []struct {
			full, pack bool   // of repozo
			action     string // of ours, after it
		}{
			{false, false, "delta"}, {false, false, "delta"}, {true, false, "delta"}, {false, false, "delta"},
			{true, true, "delta"}, {false, false, "delta"}, {false, true, "full"},
		} {
			if turn.pack && turn.full {
				w.pack()
			}
			w.grow(2)
			w.repozo(turn.full)
			w.whole()
			if turn.pack && !turn.full {
				w.pack()
			}
			w.grow(1)
			require.Equal(t, turn.action, w.backup(node).Action, "turn %d", i)
			w.whole()
			require.Equal(t, promoted && turn.pack && !turn.full, len(names(t, w.repo, durable.QuarantineSuffix)) > 0,
				"after a promotion it might be a stale master's")
		}
	}
}

// The stamps of the log may be ahead of repozo's clock: after many backups within a second, or when the clock was set
// back. repozo takes the increments with later stamps for deltas of its own full.
func TestPublishedIncrementsStayBesideAFullOfRepozoWithAnEarlierStamp(t *testing.T) {
	w := newWorld(t)
	for range 4 {
		w.grow(2)
		w.backup()
	}
	before := incrementsOf(t, w.repo)
	w.pack()
	w.grow(1)
	w.now = w.now.Add(-150 * time.Minute)
	w.repozo(true)
	w.now = w.now.Add(150 * time.Minute)
	w.grow(1)
	require.Equal(t, "full", w.backup().Action)
	w.whole()
	require.Empty(t, names(t, w.repo, durable.QuarantineSuffix))
	require.Equal(t, before, incrementsOf(t, w.repo)[:len(before)])
}

func TestAFullOfRepozoFromTheSameSecondDoesNotTakeThePlaceOfOurs(t *testing.T) {
	w := newWorld(t)
	w.grow(2)
	w.backup()
	w.grow(2)
	w.backup(full)
	before := incrementsOf(t, w.repo)
	w.grow(1)
	raw, stamp := w.committed(), string(before[1].Stamp)
	writeFile(t, w.repo.Path(stamp+".fs"), string(raw)) // without -z
	writeFile(t, w.repo.Path(stamp+layout.DatExt), fmt.Sprintf("%s.fs 0 %d %x\n", stamp, len(raw), md5.Sum(raw)))
	w.grow(1)
	require.Equal(t, "delta", w.backup().Action)
	w.whole()
	require.Equal(t, []string{stamp + ".fs" + durable.QuarantineSuffix}, names(t, w.repo, durable.QuarantineSuffix))
	require.Equal(t, before, incrementsOf(t, w.repo)[:len(before)])
}

func TestAnIncrementOfRepozoLeavesTheListOfBlobsOfItsSecond(t *testing.T) {
	for _, full := range []bool{false, true} {
		w := newBlobWorld(t)
		w.commit(5)
		w.backup()
		w.backup(w.blobs)
		second := w.now
		w.commit(6)
		w.now = second.Add(-time.Hour)
		w.repozo(full)
		require.Equal(t, second, w.now)
		require.Equal(t, "full", w.backup(w.blobs).Action)
		w.complete()
		w.whole()
	}
}

func TestADamagedIncrementOfRepozoIsNotAdopted(t *testing.T) {
	for _, file := range []string{"2024-03-02-01-00-00.fs", "2024-03-02-02-00-00.deltafs",
		"2024-12-31-23-59-59.deltafs"} {
		t.Run(file, func(t *testing.T) {
			dir := backend.Dir(fixturetest.Copy(t, "repozo/plain"))
			data := filepath.Join(t.TempDir(), "Data.fs")
			require.NoError(t, os.WriteFile(data, lastChain(t, dir), 0o644))
			b, err := os.ReadFile(dir.Path(file))
			require.NoError(t, err)
			b[len(b)-30] ^= 1
			writeFile(t, dir.Path(file), string(b))
			_, err = Backup(t.Context(), BackupOptions{Data: data, Repository: dir})
			require.ErrorIs(t, err, fault.Corrupt)
			require.ErrorContains(t, err, file)
			require.NotEmpty(t, fault.Next(err))
			require.NoDirExists(t, dir.Path(history.Dir), "not even those before it")
			require.Empty(t, names(t, dir, ".tmp"))
			res, err := Backup(t.Context(), BackupOptions{Data: data, Repository: dir, Full: true})
			require.NoError(t, err)
			require.Equal(t, "full", res.Action)
		})
	}
}

// A Data.fs that is not the one of repozo's repository.
func TestRepozosRepositoryOfAnotherDatabase(t *testing.T) {
	w := newWorld(t)
	w.grow(3)
	w.repo = backend.Dir(fixturetest.Copy(t, "repozo/gzip"))
	_, err := w.try()
	require.ErrorIs(t, err, fault.Diverged)
	require.ErrorContains(t, err, "shares no transaction with the repository")
	require.Empty(t, names(t, w.repo, ".tmp"))
	require.Equal(t, 2, len(repozoFiles(t, w.repo)), "the newest chain is as it was")
}

// The log has all that the .dat of its chain says. Of repozo's chain only the .dat does.
func TestADatThatCannotBeRead(t *testing.T) {
	for _, log := range []bool{true, false} {
		t.Run(fmt.Sprintf("with a log: %v", log), func(t *testing.T) {
			w := newWorld(t)
			w.grow(2)
			w.backup()
			w.grow(1)
			w.backup()
			if !log {
				w.byRepozo()
			}
			dat := names(t, w.repo, layout.DatExt)[0]
			good, err := os.ReadFile(w.repo.Path(dat))
			require.NoError(t, err)
			writeFile(t, w.repo.Path(dat), string(good)+"rubbish\n")
			_, err = verify.Repository(t.Context(), w.repo, verify.Options{})
			require.ErrorIs(t, err, fault.Corrupt)
			require.ErrorContains(t, err, dat)
			w.grow(1)
			if log {
				require.Equal(t, "delta", w.backup().Action)
				w.whole()
				return
			}
			before := contents(t, w.repo)
			_, err = w.try()
			require.ErrorContains(t, err, w.repo.Path(dat))
			require.ErrorContains(t, err, "line 3")
			require.Contains(t, fault.Next(err), "--full")
			require.Equal(t, before, contents(t, w.repo))
			require.Equal(t, "asked for", w.backup(full).Reason)
			testkit.RequireSame(t, w.committed(), lastChain(t, w.repo))
			testkit.RequireSame(t, w.committed(), repozoRecovers(t, w.repo))
		})
	}
}
