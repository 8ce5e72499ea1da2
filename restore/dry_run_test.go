package restore_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
)

func TestADryRunReadsOnlyTheIncrementOfItsMoment(t *testing.T) {
	v := restoretest.NewVault(t)
	for range 3 {
		v.Commit(3)
		v.Backup()
	}
	all, incs := moments(t, v.Bytes()), v.Increments()
	dryRun := func(at filestorage.TID) (restore.RecoverResult, error) {
		return restore.Recover(t.Context(),
			restore.RecoverOptions{Source: v.Repo, At: catalog.MomentAt(at), DryRun: true})
	}
	for i, m := range all {
		for _, at := range []filestorage.TID{m.tid, m.tid + 1} {
			res, err := dryRun(at)
			require.NoError(t, err)
			require.Equal(t, m.tid, res.LastTID)
			require.EqualValues(t, len(m.raw), res.Size)
			require.EqualValues(t, i+1, res.Transactions)
		}
		if i%3 == 2 { // the later moments do without this increment
			inc := incs[i/3]
			require.NoError(t, os.WriteFile(v.Repo.Path(inc.File), make([]byte, inc.StoredSize()), 0o600))
			_, err := dryRun(all[i-1].tid)
			require.ErrorIs(t, err, fault.Corrupt)
		}
	}
}
