package incremental

import (
	"log/slog"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/internal/blobcopy"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
)

func TestAMasterThatWasCutOffLeavesTheFilesOfItsSuccessor(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	w.grow(2)
	w.backup()
	stale, err := newRun(ctx, w.options())
	require.NoError(t, err)
	defer stale.close()
	seen, err := stale.observe(ctx)
	require.NoError(t, err)
	defer seen.file.Close()

	require.NoError(t, os.Remove(w.repo.Path(layout.LockName)))
	next, promoted := w.promote(incrementsOf(t, w.repo)[0])
	next.grow(2)
	require.True(t, next.dieAt("named", 1, promoted)) // as if it were still running
	before := contents(t, w.repo)

	_, err = stale.tidy(ctx, seen.tip, seen.source)
	require.ErrorIs(t, err, fault.Refused)
	require.Equal(t, before, contents(t, w.repo))
}

func TestNewBlobsAreMadeDurableOnTheMaster(t *testing.T) {
	for age, want := range map[time.Duration]int{0: 2, time.Hour: 0} {
		now := time.Now()
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(time.Until(now.Add(age)))
			w, synced := newBlobWorld(t), make(chan string, 9)
			ctx := crashpoint.WithWrapper(t.Context(), func(blobcopy.Syncing) blobcopy.Syncing {
				return func(f *os.File) error {
					time.Sleep(time.Second)
					synced <- f.Name()
					return unix.EIO // which does not stop the backup
				}
			})
			first := blob.ID{OID: 5, TID: w.commit(5)}
			var log strings.Builder
			w.backupIn(ctx, plain, func(o *BackupOptions) {
				o.Blobs.Directory, o.Log = w.dir, slog.New(slog.NewTextHandler(&log, nil))
			})
			require.Equal(t, want/2, strings.Count(log.String(), `WARN msg="a new blob could not be written`))
			require.Len(t, synced, want/2)
			second := blob.ID{OID: 6, TID: w.commit(6)}
			_, err := blobcopy.Options{Directory: w.dir}.StoreFew(ctx, w.repo, w.data,
				[]blob.Blob{{ID: second, State: blob.Elsewhere}}, 1<<20)
			require.Equal(t, want > 0, err != nil, "an increment brings it")
			require.Len(t, synced, want)
			for _, id := range []blob.ID{first, second}[:want] {
				require.Equal(t, w.file(id), <-synced)
			}
		})
	}
}
