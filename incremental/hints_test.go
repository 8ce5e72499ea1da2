package incremental

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/testing/testkit"
)

// enough is more than a run reads of Data.fs that only proves that nothing changed, and less than the database.
const enough = 4 * repository.EndHashSpan

// quiet is a world of 2 MiB whose Data.fs was exchanged for a copy since its last backup: another inode.
func quiet(t *testing.T) *world {
	t.Helper()
	w := newWorld(t)
	w.growBy(2 << 20)
	w.backup()
	w.grow(2)
	w.backup()
	w.exchange()
	return w
}

// exchange puts a copy of Data.fs in its place.
func (w *world) exchange() {
	w.t.Helper()
	raw, err := os.ReadFile(w.data)
	require.NoError(w.t, err)
	require.NoError(w.t, os.WriteFile(w.data+".copy", raw, 0o600))
	require.NoError(w.t, os.Rename(w.data+".copy", w.data))
}

// reads backs up, finds nothing new, and returns how many bytes of Data.fs that took.
func (w *world) reads(change ...func(*BackupOptions)) int64 {
	w.t.Helper()
	var read atomic.Int64
	res := w.backupIn(through(func(r filestorage.Reader) filestorage.Reader { return counting{r, &read} }), change...)
	require.Equal(w.t, "none", res.Action)
	return read.Load()
}

func TestAQuietDatabaseWithAnotherInodeIsComparedOnce(t *testing.T) {
	w := quiet(t)
	require.Greater(t, w.reads(), int64(2<<20), "the whole file, once")
	for range 3 {
		require.Less(t, w.reads(), int64(enough))
	}
	w.verifies()
	before := snapshot(t, w.repo)
	require.Less(t, w.reads(), int64(enough))
	require.Equal(t, before, snapshot(t, w.repo), "and nothing is written")

	w.exchange()
	require.Greater(t, w.reads(), int64(2<<20), "another file")
	require.Less(t, w.reads(), int64(enough))
	require.Greater(t, w.reads(func(o *BackupOptions) { o.Deep = true }), int64(2<<20), "deep asks for it")
}

func TestAnAdoptedChainIsComparedOnce(t *testing.T) {
	w := newWorld(t)
	w.growBy(2 << 20)
	w.backup()
	w.grow(2)
	w.backup()
	w.byRepozo()
	w.exchange()
	require.Greater(t, w.reads(), int64(2<<20), "adopts, and compares")
	require.Less(t, w.reads(), int64(enough))
}

func TestAHintThatProvesNothingIsNotTrusted(t *testing.T) {
	damage := func(old, new string) func(t *testing.T, w *world, path string) {
		return func(t *testing.T, _ *world, path string) {
			b, err := os.ReadFile(path)
			require.NoError(t, err)
			require.Contains(t, string(b), old)
			require.NoError(t, os.WriteFile(path, []byte(strings.ReplaceAll(string(b), old, new)), 0o644))
		}
	}
	for _, c := range []struct {
		name string
		do   func(t *testing.T, w *world, path string)
	}{
		{"it is gone", func(t *testing.T, w *world, path string) { require.NoError(t, os.Remove(path)) }},
		{"all hints are gone", func(t *testing.T, w *world, path string) {
			require.NoError(t, os.RemoveAll(filepath.Dir(path)))
		}},
		{"it is empty", func(t *testing.T, w *world, path string) { require.NoError(t, os.Truncate(path, 0)) }},
		{"it is cut", func(t *testing.T, w *world, path string) { require.NoError(t, os.Truncate(path, 100)) }},
		{"it is huge", func(t *testing.T, w *world, path string) { require.NoError(t, os.Truncate(path, 1<<40)) }},
		{"it is a link", func(t *testing.T, w *world, path string) {
			require.NoError(t, os.Rename(path, path+".elsewhere"))
			require.NoError(t, os.Symlink(path+".elsewhere", path))
		}},
		{"with an unknown key", damage(`"host": `, `"trust": true, "host": `)},
		{"of another position", damage(`"position": `, `"position": 1`)},
		{"of another end hash", damage(`"end_hash": "`, `"end_hash": "00`)},
		{"of another host", damage(`"host": "`, `"host": "not-`)},
		{"of another path", damage(`"data": "`, `"data": "/elsewhere`)},
		{"of another inode", damage(`"inode": `, `"inode": 1`)},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := quiet(t)
			w.reads()
			require.Less(t, w.reads(), int64(enough))
			c.do(t, w, w.repo.Path(layout.HintsDir+"/"+layout.OwnHint))
			require.Greater(t, w.reads(), int64(2<<20), "it is compared again")
			require.Less(t, w.reads(), int64(enough), "and recorded again")
		})
	}
}

func TestAChangeBehindTheHintIsFound(t *testing.T) {
	w := quiet(t)
	w.reads()
	w.exchange()
	f, err := os.OpenFile(w.data, os.O_RDWR, 0)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte("x"), 1<<20) // in the data of the large record
	require.NoError(t, err)
	require.NoError(t, f.Close())
	res, err := w.try()
	require.NoError(t, err)
	require.ErrorContains(t, res.Damage, "differs", "the copy is another file than the one that was compared")
}

func TestARecordThatCannotBeWrittenIsNoFailure(t *testing.T) {
	w := quiet(t)
	require.NoError(t, os.RemoveAll(w.repo.Path(layout.HintsDir)))
	writeFile(t, w.repo.Path(layout.HintsDir), "a file in its place")
	require.Greater(t, w.reads(), int64(2<<20))
	require.Greater(t, w.reads(), int64(2<<20), "compared again, and no error")
}

func TestAFullDiskKeepsNoComparisonFromSucceeding(t *testing.T) {
	w := quiet(t)
	require.False(t, limitedBackup(t, 10, w.options()))
	require.Greater(t, w.reads(), int64(2<<20))
	require.Less(t, w.reads(), int64(enough))
}

// An operator runs a backup by hand as root, with a strict umask; cron runs it as the user of the ZEO server.
func TestEveryAccountOfTheRepositoryCanUseWhatABackupMakes(t *testing.T) {
	w := newWorld(t)
	w.data = realFile(t, "blobs.fs")
	require.NoError(t, os.Chmod(string(w.repo), 0o775))
	owner := os.Geteuid()
	if testkit.IsRoot(t) { // nobody else may give files away
		owner = 12345
		require.NoError(t, os.Chown(string(w.repo), owner, os.Getegid()))
	}
	defer unix.Umask(unix.Umask(0o077))
	w.backup()
	for _, name := range slices.Concat(names(t, w.repo, ".fsz"), names(t, w.repo, layout.DatExt),
		names(t, w.repo, layout.BlobsExt),
		[]string{"log/00001-0000000001", history.Dir, layout.HintsDir, layout.HintsDir + "/" + layout.OwnHint}) {
		fi, err := os.Stat(w.repo.Path(name))
		require.NoError(t, err)
		want := os.FileMode(0o640)
		if fi.IsDir() {
			want = 0o775
		}
		require.Equal(t, want, fi.Mode().Perm(), name)
		require.EqualValues(t, owner, fi.Sys().(*syscall.Stat_t).Uid, name)
	}
}

// Cron mails each warning, and the server may not be started for months.
func TestAWarningThatLastsIsGivenOnce(t *testing.T) {
	w := newWorld(t)
	w.grow(2)
	var said bytes.Buffer
	warns := func() int {
		said.Reset()
		w.backup(func(o *BackupOptions) { o.Log = slog.New(slog.NewTextHandler(&said, nil)) })
		return strings.Count(said.String(), "level=WARN")
	}
	require.Zero(t, warns())
	whole := w.committed()
	appendTo(t, w.data, strings.Repeat("rubbish", 20))
	require.Equal(t, 1, warns())
	require.Contains(t, said.String(), "bytes after the last commit")
	for range 3 {
		require.Zero(t, warns())
		require.Contains(t, said.String(), "bytes after the last commit")
	}
	require.NoError(t, os.Truncate(w.data, int64(len(whole))))
	require.Zero(t, warns())
	require.Empty(t, said.String())
	appendTo(t, w.data, strings.Repeat("rubbish", 20))
	require.Equal(t, 1, warns(), "it was over, and has come back")
}
