package incremental

import (
	"bytes"
	"log/slog"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/hints"
)

// logged makes a backup and returns its warnings.
func (w *blobWorld) logged(change ...func(*BackupOptions)) string {
	w.t.Helper()
	var log bytes.Buffer
	h := slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn})
	w.backup(append(change, w.blobs, func(o *BackupOptions) { o.Log = slog.New(h) })...)
	return log.String()
}

// reboot makes the last look one of an earlier boot.
func (w *blobWorld) reboot() {
	w.t.Helper()
	h := hints.ReadOwn(w.t.Context(), w.repo)
	require.NotEmpty(w.t, h.Look.Boot)
	h.Look.Boot = "before"
	require.NoError(w.t, h.Write(w.t.Context(), w.repo))
}

func (w *blobWorld) lacking() int64 { return hints.LastBlobLook(w.t.Context(), w.repo).Lacking }

// ZODB does not make blobs durable.
func TestBlobsThatAPowerFailureHasTakenFromTheMasterAreNamed(t *testing.T) {
	for name, lose := range map[string]func(path string) error{
		"empty":   func(path string) error { return os.Truncate(path, 0) },
		"missing": os.Remove,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { // in which lookLimit does not pass
				w := newBlobWorld(t)
				kept := w.commit(5)
				id := blob.ID{OID: 7, TID: w.commit(7)}
				require.Empty(t, w.logged())
				require.NoError(t, lose(w.file(id)))
				w.reboot()
				log := w.logged()
				require.Contains(t, log, "blobs that Data.fs refers to are missing from the blob directory")
				require.Contains(t, log, "blobs=1 file="+w.file(id))
				require.Contains(t, log, "zodbrepl recover -r "+w.repo.String()+" --blobs "+w.dir+
					" --skip-missing-blobs")
				require.EqualValues(t, 1, w.lacking())
				w.commit(8)
				require.Empty(t, w.logged(), "the warning comes once")
				require.EqualValues(t, 1, w.lacking(), "it still is so")

				w.write(id)
				require.Empty(t, w.logged())
				require.Zero(t, w.lacking())

				require.NoError(t, lose(w.file(blob.ID{OID: 5, TID: kept})))
				require.Contains(t, w.logged(full), "are missing from the blob directory", "a full looks, too")
			})
		})
	}
}

func TestABlobThatAPowerFailureHasEmptiedBeforeItsBackupIsNamed(t *testing.T) {
	w := newBlobWorld(t)
	empty := func(oid filestorage.OID) blob.ID {
		id := blob.ID{OID: oid, TID: w.commit(5, oid)}
		require.NoError(t, os.Truncate(w.file(id), 0))
		return id
	}
	empty(7)
	require.Empty(t, w.logged())
	require.Empty(t, w.logged())
	empty(8)
	require.Empty(t, w.logged(), "no boot")
	id := empty(9)
	w.now = time.Now()
	empty(10)
	w.reboot()
	log := w.logged()
	require.Equal(t, 1, strings.Count(log, "WARN"), log)
	require.Contains(t, log, "oid="+id.OID.String()+" tid="+id.TID.String()+" file="+w.file(id))
	require.Contains(t, log, "find "+w.dir)

	w.reboot()
	require.Empty(t, w.logged(), "it was empty before the boot")
}

func TestBlobsAreLookedForOnceInABoot(t *testing.T) {
	w := newBlobWorld(t)
	id := blob.ID{OID: 7, TID: w.commit(7)}
	for range 3 { // the first ones list the repository
		w.backup(w.blobs)
	}
	require.NoError(t, os.Remove(w.file(id)))
	files := opened(t, w.repo, func() { require.Empty(t, w.logged()) })
	require.LessOrEqual(t, len(files), 4, "%v", files)
}

func TestABlobThatAPackRemovesMeanwhileIsNotMissing(t *testing.T) {
	w := newBlobWorld(t)
	id := blob.ID{OID: 7, TID: w.commit(7)}
	w.backup(w.blobs)
	w.reboot()
	packed := false
	require.Empty(t, w.logged(func(o *BackupOptions) {
		o.Moved = func() {
			if packed {
				return
			}
			packed = true
			data, err := os.ReadFile(w.data)
			require.NoError(t, err)
			writeFile(t, w.data+".pack", string(data))
			require.NoError(t, os.Rename(w.data, w.data+".old"))
			require.NoError(t, os.Rename(w.data+".pack", w.data))
			require.NoError(t, os.Remove(w.file(id)))
		}
	}))
	require.True(t, packed)
	require.Zero(t, w.lacking())
}
