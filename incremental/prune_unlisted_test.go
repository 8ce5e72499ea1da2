package incremental

import (
	"context"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
)

// repozo goes by the names of the files, so it would append such a delta to the chain before.
func TestAPruneThatDiesLeavesNoDeltaOfRepozoWithoutItsFull(t *testing.T) {
	for nth, died := 1, true; died; nth++ {
		w, incs := threeChainsOfRepozo(t)
		n := nth
		dies(func(string) bool { n--; return n == 0 }, func(ctx context.Context) {
			_, err := retention.Prune(ctx, w.repo, retention.Options{Local: w.repo, Keep: retention.Keep{Last: 1}})
			require.NoError(t, err)
		})
		died = n <= 0
		_, err := w.keepLast(1)
		require.NoError(t, err)
		require.NoFileExists(t, w.repo.Path(incs[1].File), "point %d", nth)
		require.NoFileExists(t, w.repo.Path(incs[3].File), "point %d", nth)
		require.Equal(t, []string{incs[4].File, incs[5].File}, moments(t, w.repo))
	}
}

func TestAnUnlistedDeltaGoesOnlyWithItsOwnFull(t *testing.T) {
	w, incs := threeChainsOfRepozo(t)
	for _, full := range []repository.Increment{incs[0], incs[4]} {
		writeFile(t, w.repo.Path(repository.DatName(full.Stamp)), full.DatLine().String())
	}
	require.NoError(t, os.Remove(w.repo.Path(incs[2].File)))
	var size int64
	for _, inc := range incs[:2] {
		fi, err := os.Stat(w.repo.Path(inc.File))
		require.NoError(t, err)
		size += fi.Size()
	}
	res, err := w.keepLast(1)
	require.NoError(t, err)
	require.Equal(t, size, res.Freed)
	require.NoFileExists(t, w.repo.Path(incs[1].File))
	require.FileExists(t, w.repo.Path(incs[3].File), "its full backup may be found again")
	require.FileExists(t, w.repo.Path(incs[5].File))
}
