package durable

import (
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"zodbrepl/internal/testing/testkit"
)

func names(t *testing.T, dir string) (out []string) {
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	for _, e := range entries {
		out = append(out, e.Name())
	}
	return out
}

func TestWriteReplacesTheFileAsAWhole(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "f")
	require.NoError(t, WriteFile(path, path, []byte("old")))
	require.NoError(t, WriteFile(path, path, []byte("new")))
	got, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, "new", string(got))
	require.Equal(t, []string{"f"}, names(t, dir))
}

func TestAPublicFileCanBeReadByAll(t *testing.T) {
	defer unix.Umask(unix.Umask(0o077))
	path := filepath.Join(t.TempDir(), "f")
	require.NoError(t, os.WriteFile(path, []byte("old"), 0o600))
	require.NoError(t, WritePublic(path, []byte("new")))
	fi, err := os.Stat(path)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o644), fi.Mode())
	got, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, "new", string(got))
}

func TestAFailedWriteLeavesOnlyTheOldFile(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "f")
	require.NoError(t, WriteFile(path, path, []byte("old")))
	boom := errors.New("boom")
	err := Write(path, path, func(w io.Writer) error {
		_, _ = w.Write([]byte("half"))
		return boom
	})
	require.ErrorIs(t, err, boom)
	got, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, "old", string(got))
	require.Equal(t, []string{"f"}, names(t, dir))
}

func TestWriteOverwritesTheTemporaryFileOfACrash(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "f")
	require.NoError(t, os.WriteFile(path+TempSuffix, []byte("a longer half of something else"), 0o600))
	require.NoError(t, WriteFile(path, path, []byte("new")))
	got, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, "new", string(got))
}

func TestASymbolicLinkInThePlaceOfTheTemporaryFileIsNotFollowed(t *testing.T) {
	dir := t.TempDir()
	victim := filepath.Join(dir, "victim")
	require.NoError(t, os.WriteFile(victim, []byte("precious"), 0o600))
	path := filepath.Join(dir, "f")
	require.NoError(t, os.Symlink(victim, path+TempSuffix))
	require.ErrorIs(t, WriteFile(path, path, []byte("new")), syscall.ELOOP)
	got, err := os.ReadFile(victim)
	require.NoError(t, err)
	require.Equal(t, "precious", string(got))
}

func TestWhatRootWritesBelongsToTheOwnerOfTheDirectory(t *testing.T) {
	testkit.NeedRoot(t, "it changes the owner of files")
	dir := t.TempDir()
	require.NoError(t, os.Chown(dir, 12345, 54321))
	path := filepath.Join(dir, "f")
	for range 2 {
		require.NoError(t, WriteFile(path, path, nil))
		fi, err := os.Stat(path)
		require.NoError(t, err)
		require.EqualValues(t, 12345, fi.Sys().(*syscall.Stat_t).Uid)
	}
}

func TestRemoveRemovesEachFileInItsOwnDirectory(t *testing.T) {
	a, b := t.TempDir(), t.TempDir()
	for _, path := range []string{a + "/one", a + "/both", b + "/both", b + "/two"} {
		require.NoError(t, os.WriteFile(path, nil, 0o600))
	}
	require.NoError(t, Remove(a+"/one", b+"/both", b+"/one"))
	require.Equal(t, []string{"both"}, names(t, a))
	require.Equal(t, []string{"two"}, names(t, b))
}

func TestRemoveAcceptsMissingFiles(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "f")
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	require.NoError(t, Remove(path, filepath.Join(dir, "none")))
	require.Empty(t, names(t, dir))
	require.NoError(t, Remove())
}

func TestOnlyARegularFileIsOpened(t *testing.T) {
	dir := t.TempDir()
	pipe, socket := filepath.Join(dir, "pipe"), filepath.Join(dir, "s")
	require.NoError(t, unix.Mkfifo(pipe, 0o600))
	l, err := net.Listen("unix", socket)
	require.NoError(t, err)
	defer l.Close()
	for path, want := range map[string]string{dir: "a directory", pipe: "a pipe", "/dev/null": "a device"} {
		done := make(chan error, 1)
		go func() { _, err := Open(path, os.O_RDONLY, 0); done <- err }()
		select {
		case err := <-done:
			require.ErrorContains(t, err, want)
		case <-time.After(time.Minute):
			t.Fatalf("opening %s blocks", path)
		}
	}
	_, err = Open(socket, os.O_RDONLY, 0)
	require.Error(t, err)
	_, err = Open(filepath.Join(dir, "nothing"), os.O_RDONLY, 0)
	require.ErrorIs(t, err, os.ErrNotExist)
}

func TestAnUnnamedFileIsInNoListing(t *testing.T) {
	withoutTheFlag := func(path string) (*os.File, error) {
		dir, err := OpenDir(path)
		require.NoError(t, err)
		defer dir.Close()
		return createAndUnlink(dir)
	}
	for _, create := range []func(string) (*os.File, error){CreateUnnamed, withoutTheFlag} {
		dir := t.TempDir()
		f, err := create(dir)
		require.NoError(t, err)
		_, err = f.WriteAt([]byte("kept"), 0)
		require.NoError(t, err)
		got, err := io.ReadAll(f)
		require.NoError(t, err)
		require.Equal(t, "kept", string(got))
		require.Empty(t, names(t, dir))
		require.NoError(t, f.Close())
	}
	_, err := CreateUnnamed(filepath.Join(t.TempDir(), "missing"))
	require.ErrorIs(t, err, os.ErrNotExist)
}
