package restore_test

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/backend"
)

// moment is a transaction and the Data.fs that ends with it.
type moment struct {
	tid filestorage.TID
	raw []byte
	// gone: a pack has touched this transaction and one after it
	gone bool
}

// moments returns one for every transaction of a Data.fs.
func moments(t *testing.T, raw []byte) (ms []moment) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "Data.fs")
	require.NoError(t, os.WriteFile(path, raw, 0o644))
	f, c, err := filestorage.Open(path)
	require.NoError(t, err)
	defer c.Close()
	for txn, err := range f.Transactions(filestorage.MagicSize) {
		require.NoError(t, err)
		if txn.Status == filestorage.StatusPacked && len(ms) > 0 {
			ms[len(ms)-1].gone = true
		}
		ms = append(ms, moment{tid: txn.TID, raw: raw[:txn.End()]})
	}
	return ms
}

// requireIndexed requires that the index beside path is accepted, and is that which is made afresh.
func requireIndexed(t *testing.T, path string) {
	t.Helper()
	f, c, err := filestorage.Open(path)
	require.NoError(t, err)
	defer c.Close()
	size, err := f.Size()
	require.NoError(t, err)
	got, err := os.ReadFile(path + ".index")
	require.NoError(t, err)
	var fresh filestorage.Index
	err = f.ExtendIndex(t.Context(), &fresh, filestorage.MagicSize, size)
	require.NoError(t, err)
	var want bytes.Buffer
	require.NoError(t, filestorage.WriteIndex(&want, &fresh, size))
	require.True(t, bytes.Equal(want.Bytes(), got), "the index is not a fresh one")
	if fresh.Len() > 0 { // LoadIndex refuses an index of nothing
		_, pos, err := f.LoadIndex(path + ".index")
		require.NoError(t, err)
		require.Equal(t, size, pos)
	}
}

// requireClean requires that nothing but the output and its index is in its directory.
func requireClean(t *testing.T, output string, also ...string) {
	t.Helper()
	entries, err := os.ReadDir(filepath.Dir(output))
	require.NoError(t, err)
	for _, e := range entries {
		ext, ok := strings.CutPrefix(e.Name(), filepath.Base(output))
		require.True(t, ok, e.Name())
		require.Contains(t, append([]string{"", ".index"}, also...), ext)
	}
}

// flaky is a repository in which reading fails.
type flaky struct {
	backend.Dir
	file  string // whose reading fails
	after int64  // bytes
	from  int    // the first opening that fails, from 1
	err   error

	opened int
}

func (f *flaky) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	r, err := f.Dir.Open(ctx, name)
	if err != nil || name != f.file {
		return r, err
	}
	if f.opened++; f.opened < f.from {
		return r, nil
	}
	return struct {
		io.Reader
		io.Closer
	}{io.MultiReader(io.LimitReader(r, f.after), failing{f.err}), r}, nil
}

type failing struct{ err error }

func (f failing) Read([]byte) (int, error) { return 0, f.err }

func fixturesOpen(path string, now func() time.Time) (*fixtures.Grower, error) {
	return fixtures.Open(path, fixtures.Options{NoSync: true, Now: now})
}
