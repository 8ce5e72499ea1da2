package catalog_test

import (
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
)

func read(t *testing.T, src backend.Source) *catalog.Timeline {
	t.Helper()
	c, err := catalog.Read(t.Context(), src, catalog.Options{Skim: true})
	require.NoError(t, err)
	line, err := c.Timeline(t.Context())
	require.NoError(t, err)
	return line
}

// change commits n revisions of one object, so that each pack frees something. The first transaction of the
// database writes another object, so that a packed file begins before its pack.
func change(v *restoretest.Vault, n int) {
	for range n {
		v.Tick()
		r := fixtures.Record{Data: []byte("revision")}
		if v.G.LastTID() != 0 {
			r.OID = 1
		}
		_, err := v.G.Commit("", "", r)
		require.NoError(v.T, err)
	}
}

// pack packs and backs up. It leaves no Data.fs.old, from which the backup would take the removed revisions.
func pack(v *restoretest.Vault, to filestorage.TID) {
	require.NoError(v.T, v.G.Pack(to))
	require.NoError(v.T, os.RemoveAll(v.G.Path()+".old"))
	v.Backup()
}

func kinds(line *catalog.Timeline) (all []catalog.Kind) {
	for _, r := range line.Ranges() {
		all = append(all, r.Kind)
	}
	return all
}

// requireTrue requires that a recovery succeeds at the ends of the recoverable ranges and at each of the tids in them,
// and that it fails in the gaps.
func requireTrue(t *testing.T, src backend.Source, line *catalog.Timeline, tids ...filestorage.TID) {
	t.Helper()
	ranges := line.Ranges()
	for _, r := range ranges {
		tids = append(tids, r.From-1, r.From, r.To)
	}
	for _, tid := range tids {
		isDrawn := false
		for _, r := range ranges {
			isDrawn = isDrawn || r.Kind.Recoverable() && r.From <= tid && tid <= r.To
		}
		if r, _ := line.At(tid); r.Kind != catalog.Unexamined && tid <= line.Last() {
			_, err := restore.Recover(t.Context(), restore.RecoverOptions{Source: src, Stdout: io.Discard,
				At: catalog.MomentAt(tid)})
			require.Equal(t, isDrawn, err == nil, "%s in %v: %v", tid, ranges, err)
			require.Equal(t, isDrawn, r.Kind.Recoverable())
		}
	}
}

func TestARangeIsRecoverableExactlyIfARecoveryGivesIt(t *testing.T) {
	seen := map[catalog.Kind]bool{}
	seed := testkit.Seed(t)
	for life := range testkit.Size(6, 200) {
		rng := rand.New(rand.NewPCG(seed, uint64(life)))
		v := restoretest.NewVault(t)
		var tids []filestorage.TID
		commit := func() {
			for range 1 + rng.IntN(3) {
				change(v, 1)
				tids = append(tids, v.G.LastTID())
			}
		}
		for range 7 {
			switch commit(); rng.IntN(5) {
			case 0, 1:
				pack(v, tids[max(len(tids)-1-rng.IntN(4), 0)])
			case 2:
				v.Backup(restoretest.AsFull)
			}
			v.Backup()
		}
		if rng.IntN(3) == 0 {
			_, err := retention.Prune(t.Context(), v.Repo, retention.Options{Keep: retention.Keep{Last: 2},
				Now: v.Now})
			require.NoError(t, err)
		}
		if life%2 == 0 {
			commit()
			_, _, ok := restoretest.WriteJournal(t, v.Repo, v.G.Path(), "", v.Repo)
			require.True(t, ok)
		}
		if incs := v.Increments(); rng.IntN(2) == 0 {
			v.Remove(incs[rng.IntN(len(incs))].File)
		}
		line := read(t, v.Repo)
		requireTrue(t, v.Repo, line, tids...)
		for _, k := range kinds(line) {
			seen[k] = true
		}
	}
	require.Equal(t, map[catalog.Kind]bool{catalog.Stored: true, catalog.Gap: true, catalog.Journal: true}, seen)
}

func TestAPackedFullBackupHoldsNoMomentBeforeItsPack(t *testing.T) {
	v := restoretest.NewVault(t)
	change(v, 3)
	v.Backup()
	first, backedUp := restoretest.TIDs(t, v.G.Path())[0], v.G.LastTID()
	change(v, 9)
	pack(v, v.G.LastTID())
	packed := v.G.LastTID()
	change(v, 2)
	v.Backup()
	v.Backup(restoretest.AsFull)
	line := read(t, v.Repo)
	require.Equal(t, []catalog.Range{{Kind: catalog.Stored, From: first, To: backedUp},
		{Kind: catalog.Gap, From: backedUp + 1, To: packed - 1},
		{Kind: catalog.Stored, From: packed, To: v.G.LastTID()}}, line.Ranges())
	require.Len(t, line.Packs(), 1, "two full backups show the same pack")
	require.Equal(t, packed, line.Packs()[0].To)
	require.NoError(t, line.Hidden)
	requireTrue(t, v.Repo, line)
}

func TestAPromotionLosesTheNamesAfterIt(t *testing.T) {
	p := restoretest.Following(t)
	kept := p.G.LastTID()
	f := p.FailOver(2)
	lost := restoretest.TIDs(t, f.Former)
	f.Continue(2)
	line := read(t, p.Shipped)
	promotions := line.Promotions(t.Context())
	require.Len(t, promotions, 1)
	require.Equal(t, 2, promotions[0].Epoch)
	require.True(t, line.Has(repository.NamedMoment{TID: kept, Epoch: 1}, promotions))
	require.False(t, line.Has(repository.NamedMoment{TID: lost[len(lost)-1], Epoch: 1}, promotions))
	require.True(t, line.Has(repository.NamedMoment{TID: line.Last(), Epoch: 2}, promotions))
	require.False(t, line.Has(repository.NamedMoment{TID: line.Last() + 1, Epoch: 2}, promotions))
	requireTrue(t, p.Shipped, line, lost...)
}

func TestIncrementsWithoutEntriesAreUnexaminedUntilTheyAreRead(t *testing.T) {
	v := restoretest.NewVault(t)
	for i := range 4 {
		if change(v, 6); i == 2 {
			pack(v, v.G.LastTID())
		}
		v.Backup()
	}
	require.NoError(t, os.RemoveAll(filepath.Join(string(v.Repo), "log")))
	line := read(t, v.Repo)
	require.Equal(t, []catalog.Kind{catalog.Unexamined}, kinds(line))
	for parts := line.Unexamined(1); len(parts) > 0; parts = line.Unexamined(1) {
		require.NoError(t, line.Examine(t.Context(), parts[0], io.Discard))
	}
	require.Equal(t, []catalog.Kind{catalog.Stored, catalog.Gap, catalog.Stored}, kinds(line))
	requireTrue(t, v.Repo, line)
}
