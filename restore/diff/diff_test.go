package diff_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/fixtures/fixturetest"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore"
	"zodbrepl/restore/diff"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

func TestDiffAgreesWithAnOracle(t *testing.T) {
	base := ""
	if fi, err := os.Stat("/dev/shm"); err == nil && fi.IsDir() {
		base = "/dev/shm"
	}
	testkit.Check(t, 60, func(t *rapid.T) {
		dir, err := os.MkdirTemp(base, "diff")
		require.NoError(t, err)
		defer os.RemoveAll(dir)
		w := newTwins(t, dir, rapid.IntRange(0, 12).Draw(t, "common"))
		defer w.close()
		packed := false
		for range rapid.IntRange(0, 6).Draw(t, "steps") {
			g := w.a
			if rapid.Bool().Draw(t, "b") {
				g = w.b
			}
			switch rapid.IntRange(0, 4).Draw(t, "step") {
			case 0:
				inode := inodeOf(t, g.Path())
				require.NoError(t, g.Pack(g.LastTID()-filestorage.TID(rapid.IntRange(0, 3).Draw(t, "before")<<30)))
				packed = packed || inode != inodeOf(t, g.Path())
			case 1:
				txn := g.BeginRandom(w.rng, 2, 100)
				require.NoError(t, txn.Vote())
				require.NoError(t, txn.Abort())
			default:
				w.commit(g, rapid.IntRange(1, 3).Draw(t, "commits"))
			}
		}
		c, err := compare(t, w.a.Path(), w.b.Path())
		require.NoError(t, err)
		requireFacts(t, c, w.a.Path(), w.b.Path())
		if !packed {
			require.Equal(t, w.common.LastTID, c.LastCommon)
			require.Equal(t, c.Same, w.a.Size() == w.common.Position && w.b.Size() == w.common.Position)
			if w.common.LastTID != 0 {
				require.Equal(t, w.common, c.Common)
			}
			require.Zero(t, c.A.Unsure+c.B.Unsure)
		}
		for _, o := range c.changed {
			if o.Unsure {
				continue
			}
			// A sure transaction was never on the other side: it was committed after the parting.
			if o.Side != "b" {
				require.Greater(t, o.A, w.common.LastTID)
			}
			if o.Side != "a" {
				require.Greater(t, o.B, w.common.LastTID)
			}
		}
		for _, o := range c.txns {
			if !o.Unsure {
				require.Greater(t, o.TID, w.common.LastTID)
			}
		}
		require.Zero(t, c.Altered)
		// Swapping the sides swaps the result.
		r, err := compare(t, w.b.Path(), w.a.Path())
		require.NoError(t, err)
		require.Equal(t, c.Same, r.Same)
		require.Equal(t, c.tids("a"), r.tids("b"))
		require.Equal(t, c.Common, r.Common)
		require.Len(t, r.changed, len(c.changed))
		require.Equal(t, c.A.Unsure, r.B.Unsure)
	})
}

func inodeOf(t require.TestingT, path string) os.FileInfo {
	fi, err := os.Stat(path)
	require.NoError(t, err)
	return fi
}

func TestDiffOfEveryKindOfSides(t *testing.T) {
	p := restoretest.Following(t)
	f := p.FailOver(3)
	before := filepath.Join(p.Dir, "before.fs")
	require.NoError(t, os.WriteFile(before, restoretest.Read(t, f.Former), 0o644))
	former := p.Dir + "/former-repo"
	require.NoError(t, os.CopyFS(former, os.DirFS(string(p.Repo))))
	p.Backup(func(o *incremental.BackupOptions) { o.Repository = backend.Dir(former) })
	f.Continue(2)
	f.Continue(2)
	res, err := f.Rejoin()
	require.NoError(t, err)
	common := res.Common
	for _, c := range []struct {
		name, a, b  string
		onlyA       int
		onlyB       int
		startsLater bool
	}{
		{"two files", before, f.Data, 3, 4, false},
		{"a file and a repository", before, string(f.Shipped), 3, 4, false},
		{"a repository and a file", former, f.Data, 3, 4, false},
		{"two repositories", former, string(f.Shipped), 3, 4, false},
		{"diverged bytes and a file", res.Saved, f.Data, 3, 4, true},
		{"diverged bytes and a repository", res.Saved, string(f.Shipped), 3, 4, true},
		{"diverged bytes and the file that they were cut from", res.Saved, before, 0, 0, true},
		{"diverged bytes and what is left", res.Saved, f.Former, 3, 0, true},
		{"a file and the repository that it was backed up into", f.Data, string(f.Shipped), 0, 0, false},
		{"a file that is behind", f.Former, f.Data, 0, 4, false},
	} {
		for _, turned := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, turned %v", c.name, turned), func(t *testing.T) {
				a, b, onlyA, onlyB := c.a, c.b, c.onlyA, c.onlyB
				if turned {
					a, b, onlyA, onlyB = b, a, onlyB, onlyA
				}
				got, err := compare(t, a, b)
				require.NoError(t, err)
				require.Len(t, got.tids("a"), onlyA)
				require.Len(t, got.tids("b"), onlyB)
				require.Equal(t, onlyA+onlyB == 0, got.Same)
				if onlyA+onlyB > 0 {
					require.Equal(t, common.Position, got.Common.Position)
					require.Equal(t, common.LastTID, got.Common.LastTID)
					require.Equal(t, common.LastTID, got.LastCommon)
				}
				if c.startsLater {
					return
				}
				if !isDir(a) && !isDir(b) {
					requireFacts(t, got, a, b)
				}
			})
		}
	}
}

// What the promoted node did not have is no part of the history, though the directory still has it.
func TestARepositorySideIsTheNewestChainOfItsTimeline(t *testing.T) {
	p := restoretest.Following(t)
	p.Step(2)
	_, err := p.Promote(func(o *standby.PromoteOptions) { o.NoDrain = true })
	require.NoError(t, err)
	got, err := compare(t, p.Data, string(p.Shipped))
	require.NoError(t, err)
	require.True(t, got.Same)
	for range 2 {
		p.Write(1)
		p.MustBackupInto(p.Shipped, restoretest.AsFull)
	}
	got, err = compare(t, p.Data, string(p.Shipped))
	require.NoError(t, err)
	require.True(t, got.Same)
	require.Equal(t, 2, got.B.Epoch)
	require.Equal(t, p.State().Lineage, got.B.Lineage)
	require.Equal(t, p.Newest().Position, got.B.Last.Position)
}

func isDir(path string) bool {
	fi, err := os.Stat(path)
	return err == nil && fi.IsDir()
}

func TestDiffReportsTheMetadataOfATransaction(t *testing.T) {
	w := newTwins(t, t.TempDir(), 3)
	defer w.close()
	pos := w.a.Size()
	tid, err := w.a.Commit(
		"admin",
		"a change",
		fixtures.Record{OID: 7, Data: []byte("x")},
		fixtures.Record{OID: 9, Data: []byte("y")},
	)
	require.NoError(t, err)
	c, err := compare(t, w.a.Path(), w.b.Path())
	require.NoError(t, err)
	require.Len(t, c.txns, 1)
	require.Equal(
		t,
		diff.OnlyTransaction{
			Side: "a",
			Change: diff.Change{Position: pos, TID: tid, Time: tid.Time(), Length: w.a.Size() - pos, User: "admin",
				Description: "a change", Records: 2, OIDs: []filestorage.OID{7, 9}},
		},
		c.txns[0],
	)
	require.EqualValues(t, 2, c.A.Objects)
}

func TestDiffAfterAPack(t *testing.T) {
	t.Run("of the real ZODB", func(t *testing.T) {
		a, b := fixturetest.Path(t, "packed-before.fs"), fixturetest.Path(t, "packed.fs")
		c, err := compare(t, a, b)
		require.NoError(t, err)
		require.False(t, c.Same)
		require.NotZero(t, c.B.PackedTo)
		require.EqualValues(t, 3, c.B.Transactions, "that were committed after the pack")
		require.Zero(t, c.B.Unsure)
		require.Equal(t, c.A.Transactions, c.A.Unsure, "all of it may be the pack's doing")
		require.Zero(t, c.Altered)
		for _, o := range c.changed {
			require.Equal(t, o.Side == "a", o.Unsure, "garbage that the pack has removed, or one of the three")
		}
		require.NotZero(t, c.LastCommon)
	})
	t.Run("of the new master, and a former one that diverged", func(t *testing.T) {
		p := restoretest.Following(t)
		_, err := p.G.Commit("u", "common", fixtures.Record{OID: 3000, Data: []byte("c")})
		require.NoError(t, err)
		p.Step(0)
		f := p.FailOver(0)
		g := f.Reopen()
		oid := filestorage.OID(4000)
		store := func(g *fixtures.Grower, text string) filestorage.TID {
			tid, err := g.Commit("u", text, fixtures.Record{OID: oid, Data: []byte(text)})
			require.NoError(t, err)
			return tid
		}
		lost := store(g, "only the former master has a new object") // no object shows whether a pack has removed it
		oid = 3000
		sure := store(g, "a change of an object that the new master has as it was")
		require.NoError(t, g.Close())
		_, err = f.Next.Commit("u", "later", fixtures.Record{OID: 5000, Data: []byte("z")})
		require.NoError(t, err)
		require.NoError(t, f.Next.Pack(f.Next.LastTID()))
		f.Continue(1)
		c, err := compare(t, f.Former, f.Data)
		require.NoError(t, err)
		require.Subset(t, c.tids("a"), []filestorage.TID{lost, sure})
		byOID := map[filestorage.OID]diff.ChangedObject{}
		for _, o := range c.changed {
			byOID[o.OID] = o
		}
		require.True(t, byOID[4000].Unsure)
		require.Equal(t, "a", byOID[4000].Side)
		require.False(t, byOID[3000].Unsure, "a pack would have kept it")
		require.Equal(t, sure, byOID[3000].A)
		require.Equal(t, c.A.Transactions-1, c.A.Unsure)
	})
}

func TestDivergedBytesKeptBeforeAPackAreSureAfterIt(t *testing.T) {
	p := restoretest.Following(t)
	_, err := p.G.Commit("u", "common", fixtures.Record{OID: 3000, Data: []byte("c")})
	require.NoError(t, err)
	p.Step(0)
	f := p.FailOver(0)
	g := f.Reopen()
	lost, err := g.Commit("u", "lost", fixtures.Record{OID: 3000, Data: []byte("l")})
	require.NoError(t, err)
	require.NoError(t, g.Close())
	f.Continue(1)
	res, err := f.Rejoin()
	require.NoError(t, err)
	f.Continue(2)
	require.NoError(t, f.Next.Pack(f.Next.LastTID()))
	for _, b := range []string{f.Data, string(f.Shipped)} {
		f.Continue(1)
		c, err := compare(t, res.Saved, b)
		require.NoError(t, err)
		require.Equal(t, []filestorage.TID{lost}, c.tids("a"))
		require.Zero(t, c.A.Unsure)
		for _, o := range c.changed {
			if o.OID == 3000 {
				require.Equal(t, "a", o.Side)
				require.False(t, o.Unsure)
				require.Equal(t, lost, o.A)
				require.NotZero(t, o.B)
			}
		}
	}
}

func TestDiffReadsRepositoriesThatRepozoMade(t *testing.T) {
	dir := filepath.Join(filepath.Dir(fixturetest.Path(t, "plain.fs")), "repozo")
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	n := 0
	for _, e := range entries {
		repo := filepath.Join(dir, e.Name())
		if !e.IsDir() {
			continue
		}
		side, err := diff.OpenRepository(t.Context(), backend.Dir(repo))
		if err != nil {
			continue
		}
		require.NoError(t, side.Close())
		out := filepath.Join(t.TempDir(), "Data.fs")
		if _, err := restore.Recover(
			t.Context(),
			restore.RecoverOptions{Source: backend.Dir(repo), Output: out},
		); err != nil {
			continue
		}
		n++
		c, err := compare(t, repo, out)
		require.NoError(t, err)
		require.True(t, c.Same, e.Name())
		g, err := fixtures.Open(out, fixtures.Options{})
		require.NoError(t, err)
		_, err = g.Commit("u", "one more", fixtures.Record{OID: 1, Data: []byte("x")})
		require.NoError(t, err)
		require.NoError(t, g.Close())
		c, err = compare(t, repo, out)
		require.NoError(t, err)
		require.Len(t, c.tids("b"), 1)
		require.Equal(t, c.txns[0].Position, c.Common.Position)
	}
	require.Positive(t, n)
}

func TestDiffEndsWhenItsContextIsCanceled(t *testing.T) {
	a, err := diff.OpenFileSide(t.Context(), fixturetest.Path(t, "plain.fs"))
	require.NoError(t, err)
	defer a.Close()
	b, err := diff.OpenFileSide(t.Context(), fixturetest.Path(t, "packed.fs"))
	require.NoError(t, err)
	defer b.Close()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = diff.Compare(ctx, diff.Options{A: a, B: b})
	require.ErrorIs(t, err, context.Canceled)
}

func TestTheTwoRecordsThatZEOWritesForABlobAreOneBlob(t *testing.T) {
	v := restoretest.NewVault(t)
	v.Commit(2)
	before := filepath.Join(t.TempDir(), "before.fs")
	require.NoError(t, os.WriteFile(before, v.Bytes(), 0o600))
	restoretest.CommitBlobs(t, v.G, t.TempDir(), 5001, 5002, 5001, 5002)
	v.Backup()
	for _, side := range []string{v.G.Path(), string(v.Repo)} {
		c, err := compare(t, side, before)
		require.NoError(t, err)
		require.Equal(t, []int64{2, 2}, []int64{c.A.Blobs, c.txns[0].Blobs}, side)
	}
}
