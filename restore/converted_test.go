package restore_test

import (
	"encoding/binary"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
)

// night is one backup of a converted file.
type night struct {
	tids []filestorage.TID
	data []byte
}

func (n night) last() filestorage.TID { return n.tids[len(n.tids)-1] }

func convertedPath(v *restoretest.Vault) string { return v.G.Path() + ".converted" }

// convert commits two transactions for each night, and backs up a copy of the database. The transactions of a night
// that is true are marked as packed there, as zodbconvert gets them from a storage without history.
func convert(v *restoretest.Vault, isPacked ...bool) (nights []night) {
	path := convertedPath(v)
	data := v.Bytes()
	require.NoError(v.T, os.WriteFile(path, data, 0o600))
	v.BackupOf(path)

	for _, packed := range isPacked {
		var n night
		for range 2 {
			v.Commit(1)
			n.tids = append(n.tids, v.G.LastTID())
		}

		pos := len(data)
		data = slices.Concat(data, v.Bytes()[pos:])
		for ; packed && pos < len(data); pos += int(binary.BigEndian.Uint64(data[pos+8:])) + 8 {
			data[pos+16] = 'p'
		}
		require.NoError(v.T, os.WriteFile(path, data, 0o600))
		v.BackupOf(path)

		n.data = data
		nights = append(nights, n)
	}
	return nights
}

func TestEachNightOfAConvertedFileIsARecoveryPointAndNothingBetween(t *testing.T) {
	v := restoretest.NewVault(t)
	nights := convert(v, true, true, true)
	require.Len(t, v.Increments(), 4, "they are one chain")

	c, err := catalog.Read(t.Context(), v.Repo, catalog.Options{})
	require.NoError(t, err)
	line, err := c.Timeline(t.Context())
	require.NoError(t, err)
	isOffered := func(tid filestorage.TID) bool { r, _ := line.At(tid); return r.Kind.Recoverable() }

	for i, n := range nights {
		v.RequireAt(n.last(), n.data)
		require.True(t, isOffered(n.last()))

		nearest := []filestorage.TID{n.last()}
		if i > 0 {
			nearest = append(nearest, nights[i-1].last())
		}
		for _, gone := range []filestorage.TID{n.tids[0] - 1, n.tids[0], n.last() - 1} {
			v.RequireGap(gone, nearest...)
			require.False(t, isOffered(gone))
		}
	}

	moments, err := restore.FindMoments(t.Context(), v.Repo, 10)
	require.NoError(t, err)
	require.Equal(t, nights[0].last(), moments.First)
	var offered []filestorage.TID
	for _, newest := range moments.Newest {
		offered = append(offered, newest.TID)
	}
	require.Equal(t, []filestorage.TID{nights[2].last(), nights[1].last(), nights[0].last()}, offered)

	last, err := drill(t, v.Repo, t.TempDir())
	require.NoError(t, err)
	require.Len(t, last.Moments, 2)
}

func TestAPackedDeltaIsSeenInAnAbridgedChain(t *testing.T) {
	defer func(usual int) { catalog.Recent = usual }(catalog.Recent)
	catalog.Recent = 1

	v := restoretest.NewVault(t)
	v.Commit(1)
	nights := convert(v, false, true, false, false)
	for range 3 {
		v.BackupOf(convertedPath(v), restoretest.AsFull)
	}
	c, err := catalog.Read(t.Context(), v.Repo, catalog.Options{})
	require.NoError(t, err)
	require.True(t, c.Repo.IsAbridged(c.Chains[0].Stamp))

	v.RequireGap(nights[1].tids[0], nights[0].last(), nights[1].last())
	for _, n := range nights {
		v.RequireAt(n.last(), n.data)
	}
}

// A pack that has nothing to remove from the backed-up bytes lets the chain go on.
func TestAPackBetweenTwoBackupsOfAChainTakesOnlyTheStatesThatItChanges(t *testing.T) {
	v := restoretest.NewVault(t)
	commit := func(oid filestorage.OID) filestorage.TID {
		v.Tick()
		tid, err := v.G.Commit("", "", fixtures.Record{OID: oid, Data: []byte("N.N.")})
		require.NoError(t, err)
		return tid
	}
	commit(0)
	first := commit(0)
	require.NoError(t, v.G.Pack(first))
	v.Backup()
	before := v.Bytes()

	removed := commit(1)
	packed := commit(1)
	require.NoError(t, v.G.Pack(packed))
	v.Backup()
	require.Equal(t, history.Delta, v.Increments()[1].Kind)

	v.RequireAt(first, before)
	v.RequireGap(removed, first, packed)
	v.RequireAt(packed, v.Bytes())
}
