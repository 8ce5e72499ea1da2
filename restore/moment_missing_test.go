package restore_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
)

func TestAnExactMomentThatIsMissingWritesNothing(t *testing.T) {
	for name, size := range map[string]int64{"small": 0, "too large to be read in advance": 33 << 20} {
		t.Run(name, func(t *testing.T) {
			if size > 0 {
				testkit.Long(t, "it writes and reads 33 MiB several times")
			}
			v := restoretest.NewVault(t)
			v.Commit(2)
			tid, want := v.G.LastTID(), v.Bytes()
			v.Commit(1)
			for v.G.Size() < size {
				_, err := v.G.CommitRandom(v.Rng, 4, 1<<20)
				require.NoError(t, err)
			}
			v.Backup()
			output := filepath.Join(t.TempDir(), "Data.fs")
			var stdout bytes.Buffer
			at := func(tid filestorage.TID) catalog.Moment { return catalog.Moment{TID: tid, Exact: true} }
			for _, o := range []restore.RecoverOptions{{Output: output}, {Stdout: &stdout}} {
				o.Source, o.At = v.Repo, at(tid+1)
				_, err := restore.Recover(t.Context(), o)
				require.ErrorIs(t, err, catalog.ErrMomentMissing)
				require.Equal(t, 6, fault.ExitCode(err))
			}
			require.NoFileExists(t, output)
			require.Zero(t, stdout.Len())
			_, err := restore.Recover(t.Context(), restore.RecoverOptions{Source: v.Repo, At: at(tid),
				Stdout: &stdout})
			require.NoError(t, err)
			require.Equal(t, want, stdout.Bytes())
		})
	}
}

func TestAMissingIncrementIsNotBlamedOnAPack(t *testing.T) {
	v := restoretest.NewVault(t)
	v.Commit(2)
	v.Backup()
	v.Commit(2)
	tid := v.G.LastTID()
	v.Backup()
	v.Commit(2)
	require.NoError(t, v.G.Pack(v.G.LastTID()))
	v.Backup()
	require.NoError(t, os.Remove(v.Repo.Path(v.Increments()[1].File)))
	_, err := v.At(tid)
	require.ErrorIs(t, err, catalog.ErrMomentMissing)
	require.ErrorContains(t, err, "before it is incomplete")
}
