package salvage

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
)

func TestADamagedHeaderHidesOnlyItsOwnTransaction(t *testing.T) {
	const statusOffset = 16 // in the header of a transaction
	g, err := fixtures.Create(filepath.Join(t.TempDir(), "Data.fs"), fixtures.Options{NoSync: true})
	require.NoError(t, err)
	defer g.Close()
	commit := func() filestorage.TID {
		tid, err := g.Commit("", "", fixtures.Record{OID: 1, Data: []byte("state")})
		require.NoError(t, err)
		return tid
	}
	first := commit()
	damagedAt := g.Size()
	commit()
	last := commit()

	content, err := os.ReadFile(g.Path())
	require.NoError(t, err)
	content[damagedAt+statusOffset] = '?'
	require.NoError(t, os.WriteFile(g.Path(), content, 0o600))
	f, closer, err := filestorage.Open(g.Path())
	require.NoError(t, err)
	defer closer.Close()

	var tids []filestorage.TID
	for txn, err := range Transactions(f, filestorage.MagicSize) {
		require.NoError(t, err)
		tids = append(tids, txn.TID)
	}
	require.Equal(t, []filestorage.TID{first, last}, tids)

	all, err := Committed(t.Context(), f, filestorage.MagicSize)
	require.NoError(t, err)
	require.Equal(t, first, all.First)
	require.Equal(t, g.Size(), all.End)
	require.EqualValues(t, 2, all.Transactions)

	check := filestorage.NewChecker(f.Name(), filestorage.MagicSize)
	damage := Continue(check)
	require.NoError(t, f.Feed(t.Context(), check, g.Size()))
	require.True(t, IsDamage(damage.Err, f.Name()))
	require.Equal(t, first, damage.Before)
}

func TestDamageCountsOnlyIfASecondReadFindsIt(t *testing.T) {
	damage := &filestorage.CorruptError{File: "Data.fs"}
	for name, results := range map[string][]error{
		"a sound file is read once":         {nil},
		"an I/O error is not retried":       {syscall.EIO},
		"nor is the damage of another file": {&filestorage.CorruptError{File: "Data.fs.old"}},
		"one faulty read is no damage":      {damage, nil},
		"two reads confirm the damage":      {damage, damage},
	} {
		reads := 0
		err := Confirm("Data.fs", func() error {
			reads++
			return results[reads-1]
		})
		require.Equal(t, len(results), reads, name)
		require.Equal(t, results[reads-1], err, name)
	}
}
