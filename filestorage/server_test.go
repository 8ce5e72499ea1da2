//go:build linux

package filestorage

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/sys/kernel"
)

// The tests with a real server, also of another user, are in scripts/interop.
func TestAServerIsAstrayOnlyIfItHasAnotherFileOpen(t *testing.T) {
	open := func(t *testing.T, path string) *os.File {
		require.NoError(t, os.WriteFile(path, []byte("FS30"), 0o644))
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		require.NoError(t, err)
		t.Cleanup(func() { f.Close() })
		return f
	}
	replace := func(t *testing.T, data string) {
		require.NoError(t, os.WriteFile(data+".new", []byte("FS30"), 0o644))
		require.NoError(t, os.Rename(data+".new", data))
	}
	for name, c := range map[string]struct {
		change func(t *testing.T, data string, own *os.File, lock *Lock)
		astray bool
	}{
		"nothing has happened": {func(*testing.T, string, *os.File, *Lock) {}, false},
		"it has packed": {func(t *testing.T, data string, own *os.File, _ *Lock) {
			require.NoError(t, own.Close())
			require.NoError(t, os.Rename(data, data+".old"))
			open(t, data)
		}, false},
		"it is packing": {func(t *testing.T, data string, _ *os.File, _ *Lock) { open(t, data+".pack") }, false},
		"Data.fs is a link to its file": {func(t *testing.T, data string, _ *os.File, _ *Lock) {
			require.NoError(t, os.Rename(data, data+".real"))
			require.NoError(t, os.Symlink(data+".real", data))
		}, false},
		"it has stopped, and Data.fs was replaced": {func(t *testing.T, data string, own *os.File, lock *Lock) {
			require.NoError(t, own.Close())
			require.NoError(t, lock.Release())
			replace(t, data)
		}, false},
		"Data.fs was replaced": {func(t *testing.T, data string, _ *os.File, _ *Lock) { replace(t, data) }, true},
		"Data.fs was deleted": {func(t *testing.T, data string, _ *os.File, _ *Lock) {
			require.NoError(t, os.Remove(data))
		}, true},
		"Data.fs was renamed": {func(t *testing.T, data string, _ *os.File, _ *Lock) {
			require.NoError(t, os.Rename(data, data+".bak"))
			replace(t, data)
		}, true},
	} {
		for seen, proc := range map[string]string{"it is seen": "/proc", "it is in a container": t.TempDir()} {
			t.Run(name+", and "+seen, func(t *testing.T) {
				data := filepath.Join(t.TempDir(), "Data.fs")
				require.NoError(t, os.WriteFile(data+".tmp", nil, 0o644))
				lock, err := AcquireLock(data)
				require.NoError(t, err)
				defer lock.Release()
				own := open(t, data)
				if proc != "/proc" && !kernel.IsLocal(own) {
					t.Skip("a lease shows nothing on this file system")
				}
				fi, err := own.Stat()
				require.NoError(t, err)
				c.change(t, data, own, lock)
				synctest.Test(t, func(t *testing.T) {
					known := KnownFile{Inode: inodeOf(fi), Is: func(*File) bool { return true }}
					found, err := serverSearch{data, known, proc}.find(t.Context())
					require.NoError(t, err)
					require.Equal(t, c.astray, found.Astray)
					require.False(t, found.Unexamined)
					require.Equal(t, c.astray && proc == "/proc", openFile{path: found.File}.is(fi))
				})
			})
		}
	}
}

// A snapshot has the inode numbers and the content of the live files, and so the pid of their server.
func TestTheServerOfTheLiveFileIsNotThatOfASnapshot(t *testing.T) {
	device := func(path string) any {
		fi, err := os.Stat(path)
		require.NoError(t, err)
		return fi.Sys().(*syscall.Stat_t).Dev
	}
	live, snapshot := filepath.Join(t.TempDir(), "Data.fs"), ""
	for _, parent := range []string{"/dev/shm", "/var/tmp"} {
		if dir, err := os.MkdirTemp(parent, "snapshot"); err == nil {
			defer os.RemoveAll(dir)
			if device(dir) != device(filepath.Dir(live)) {
				snapshot = filepath.Join(dir, "Data.fs")
			}
		}
	}
	if snapshot == "" {
		t.Skip("there is no second file system")
	}
	lock, err := AcquireLock(live)
	require.NoError(t, err)
	defer lock.Release()
	own, err := os.Create(live)
	require.NoError(t, err)
	defer own.Close()
	_, err = own.WriteString("FS30")
	require.NoError(t, err)
	require.NoError(t, os.CopyFS(filepath.Dir(snapshot), os.DirFS(filepath.Dir(live))))
	fi, err := own.Stat()
	require.NoError(t, err)

	for _, with := range []string{"its lock file", "no lock file"} {
		found, err := FindServer(t.Context(), snapshot, KnownFile{inodeOf(fi), func(*File) bool { return true }})
		require.NoError(t, err)
		require.Zero(t, found, with)
		require.NoError(t, os.RemoveAll(snapshot+lockExt))
	}
}
