package restoretest

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
)

// Mkdir makes the directory of the joined parts, with its parents, and returns it.
func Mkdir(t require.TestingT, parts ...string) string {
	dir := filepath.Join(parts...)
	require.NoError(t, os.MkdirAll(dir, 0o755))
	return dir
}

// CopyDir copies a directory.
func CopyDir(t require.TestingT, from, to string) {
	require.NoError(t, os.CopyFS(to, os.DirFS(from)))
}

// TIDs returns the tids of the Data.fs at the path data.
func TIDs(t require.TestingT, data string) (tids []filestorage.TID) {
	f, c, err := filestorage.Open(data)
	require.NoError(t, err)
	defer c.Close()
	for txn, err := range f.Transactions(filestorage.MagicSize) {
		require.NoError(t, err)
		tids = append(tids, txn.TID)
	}
	return tids
}

// FileNames returns the names in a directory, sorted.
func FileNames(t require.TestingT, dir string) (names []string) {
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// Tree returns, by name, the mode and the content of every file below a directory, lock files excepted.
func Tree(t require.TestingT, dir string) map[string]string {
	files := map[string]string{}
	require.NoError(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || strings.HasSuffix(path, ".lock") {
			return err
		}
		b, err := os.ReadFile(path)
		info, ierr := d.Info()
		if err := errors.Join(err, ierr); err != nil {
			return err
		}
		rel, _ := filepath.Rel(dir, path)
		files[rel] = info.Mode().String() + " " + string(b)
		return nil
	}))
	return files
}

// Change rewrites the file at path with the result of f. A read-only file, such as a stored blob, stays read-only.
func Change(t require.TestingT, path string, f func([]byte) []byte) {
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	info, err := os.Stat(path)
	require.NoError(t, err)

	if mode := info.Mode(); mode&0o200 == 0 {
		require.NoError(t, os.Chmod(path, mode|0o200))
		defer func() { require.NoError(t, os.Chmod(path, mode)) }()
	}
	require.NoError(t, os.WriteFile(path, f(b), 0o644))
}

// ReplaceOnce replaces old, which must occur exactly once.
func ReplaceOnce(t require.TestingT, b []byte, old, new string) []byte {
	require.Equal(t, 1, bytes.Count(b, []byte(old)))
	return bytes.Replace(b, []byte(old), []byte(new), 1)
}

// WithoutStatuses removes the standby statuses from a tree, and returns it.
func WithoutStatuses(tree map[string]string) map[string]string {
	maps.DeleteFunc(tree, func(name, _ string) bool { return strings.HasPrefix(name, "standby/") })
	return tree
}

// Read returns the content of a file.
func Read(t testing.TB, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	return b
}

// Overwrite writes bytes into a file at a position, as damage does: the file stays the same one.
func Overwrite(t require.TestingT, path string, pos int64, b []byte) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	require.NoError(t, err)
	defer f.Close()
	_, err = f.WriteAt(b, pos)
	require.NoError(t, err)
}
