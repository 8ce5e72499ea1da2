package restore_test

import (
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
)

func TestTheNewestTransactionsOfAllChainsAreFoundOnce(t *testing.T) {
	v, first, second := twoChains(t)
	var tids []filestorage.TID
	for _, m := range slices.Concat(first, second) {
		tids = append(tids, m.tid)
	}
	slices.Sort(tids)
	tids = slices.Compact(tids)
	slices.Reverse(tids)

	for _, n := range []int{1, 5, len(tids), 100} {
		m, err := restore.FindMoments(t.Context(), v.Repo, n)
		require.NoError(t, err)
		require.Equal(t, 2, m.Chains)
		require.Equal(t, tids[len(tids)-1], m.First)
		require.Equal(t, tids[0], m.Last)
		var got []filestorage.TID
		for _, x := range m.Newest {
			require.Zero(t, x.Unread)
			got = append(got, x.TID)
		}
		require.Equal(t, tids[:min(n, len(tids))], got)
	}
}

// Only so much is read. Of the other increments, and of damaged ones, the entries tell the last transaction.
func TestWhatIsNotReadIsKnownByItsLastTransaction(t *testing.T) {
	v := restoretest.NewVault(t)
	for range 35 {
		v.Commit(2)
		v.Backup()
	}
	all := moments(t, v.Bytes())
	last := v.Increments()[34]
	require.NoError(t, os.WriteFile(v.Repo.Path(last.File), []byte("damaged"), 0o644))

	m, err := restore.FindMoments(t.Context(), v.Repo, 100)
	require.NoError(t, err)
	require.Equal(t, restore.NewestTransaction{TID: all[len(all)-1].tid, Unread: 2}, m.Newest[0])
	read := m.Newest[1 : 1+2*31]
	for i, x := range read {
		require.Equal(t, all[len(all)-3-i].tid, x.TID)
		require.Zero(t, x.Unread)
	}
	require.Len(t, m.Newest, 1+2*31+3)
	for _, x := range m.Newest[1+2*31:] {
		require.Positive(t, x.Unread)
	}
}

func TestTheNewestTransactionsComeWithWhatMayHideLaterOnes(t *testing.T) {
	p := restoretest.Following(t)
	p.Journal().Commit(3)
	m, err := restore.FindMoments(t.Context(), p.Shipped, 1)
	require.NoError(t, err)
	require.NoError(t, m.Hidden)

	require.NoError(t, os.Truncate(p.EntryFileOf(p.Newest()), 100))
	m, err = restore.FindMoments(t.Context(), p.Shipped, 1)
	require.NoError(t, err)
	require.ErrorContains(t, m.Hidden, p.Newest().Entry.Path())
}

func TestAnEmptyRepositoryHasNoMoments(t *testing.T) {
	v := restoretest.NewVault(t)
	_, err := restore.FindMoments(t.Context(), v.Repo, 10)
	require.ErrorIs(t, err, fault.Gap)
}
