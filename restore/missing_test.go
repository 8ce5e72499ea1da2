package restore_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore"
	"zodbrepl/restore/clientcache"
	"zodbrepl/restore/restoretest"
)

// A server may create Data.fs between the caller's check and the lock.
func TestIfMissingLeavesAnOutputThatHasAppeared(t *testing.T) {
	v := restoretest.NewVault(t)
	v.Commit(1)
	older := v.Bytes()
	v.Commit(1)
	v.Backup()
	output := filepath.Join(t.TempDir(), "Data.fs")
	require.NoError(t, os.WriteFile(output, older, 0o600))
	res, err := restore.Recover(t.Context(), restore.RecoverOptions{Source: v.Repo, Output: output, IfMissing: true})
	require.NoError(t, err)
	require.Equal(t, restore.SkippedExists, res.Skipped)
	restoretest.RequireSame(t, older, restoretest.Read(t, output))
}

// The next start accepts any Data.fs, so none may appear without the empty transactions.
func TestIfMissingAppendsTheEmptyTransactionsBeforeTheOutputAppears(t *testing.T) {
	for _, point := range []string{"expiring", "expired", "built", "renamed"} {
		t.Run(point, func(t *testing.T) {
			v := restoretest.NewVault(t)
			v.Commit(2)
			v.Backup()
			o := restore.RecoverOptions{Source: v.Repo, Output: filepath.Join(t.TempDir(), "Data.fs"), IfMissing: true,
				QueueSize: clientcache.DefaultQueueSize}
			ctx := crashpoint.With(t.Context(), func(at string) {
				if at == point {
					panic(point)
				}
			})
			require.PanicsWithValue(t, point, func() { _, _ = restore.Recover(ctx, o) })

			_, err := restore.Recover(t.Context(), o)
			require.NoError(t, err)
			restoretest.RequireExpired(t, v.Bytes(), restoretest.Read(t, o.Output))
			f, closer, err := filestorage.Open(o.Output)
			require.NoError(t, err)
			defer closer.Close()
			require.True(t, continuity.IsRecovered(t.Context(), f, nil, history.Name{}), "it is signed")
		})
	}
}
