package incremental

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
)

// sized checks that the size of the repository is that of its increments and stored blobs. It returns the size.
func (w *world) sized() (size int64) {
	w.t.Helper()
	incs, err := w.repo.List(w.t.Context(), "")
	require.NoError(w.t, err)
	for _, e := range incs {
		if strings.Contains(e.Name(), "fs") {
			fi, err := e.Info()
			require.NoError(w.t, err)
			size += fi.Size()
		}
	}
	err = filepath.WalkDir(w.repo.Path("blobs"), func(_ string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		fi, err := e.Info()
		size += fi.Size()
		return err
	})
	if !os.IsNotExist(err) {
		require.NoError(w.t, err)
	}
	got, err := repository.SizeOf(w.t.Context(), w.repo)
	require.NoError(w.t, err)
	require.Equal(w.t, size, got)
	return size
}

func TestTheSizeOfARepositoryIsThatOfItsIncrementsAndBlobs(t *testing.T) {
	w := newBlobWorld(t)
	require.Zero(t, w.sized())
	for range 3 {
		for range 4 {
			w.commit(1, 2)
			w.growBy(5000)
			w.backup(w.blobs)
		}
		w.backup(w.blobs, full)
	}
	large := w.sized()
	files := opened(t, w.repo, func() {
		_, err := repository.SizeOf(t.Context(), w.repo)
		require.NoError(t, err)
	})
	require.Len(t, files, 1+4, "%s: a list, and an entry of each chain", files)

	o := retention.Options{Local: w.repo, Keep: retention.Keep{Last: 1}}
	require.True(t, dies(func(p string) bool { return p == "marked" }, func(ctx context.Context) {
		_, _ = retention.Prune(ctx, w.repo, o)
	}))
	_, err := retention.Prune(t.Context(), w.repo, o)
	require.NoError(t, err)
	require.Less(t, w.sized(), large)
}
