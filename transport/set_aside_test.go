package transport

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/crashpoint"
)

func TestARepositoryIsSetAsideWholeAfterACrashAtAnyRename(t *testing.T) {
	for renames, hasDied := 1, true; hasDied; renames++ {
		m := newMaster(t)
		m.backup()
		_, err := m.g.CommitRandom(m.rng, 2, 100)
		require.NoError(t, err)
		m.backup()

		left := renames
		ctx := crashpoint.With(t.Context(), func(string) {
			if left--; left == 0 {
				panic("died")
			}
		})
		func() {
			defer func() { hasDied = recover() != nil }()
			_, err = repository.SetAside(ctx, m.repo)
			require.NoError(t, err)
		}()
		_, err = repository.SetAside(t.Context(), m.repo)
		require.NoError(t, err)

		dirs, _ := filepath.Glob(m.repo.Path("quarantine-*"))
		require.Len(t, dirs, 1)
		aside, err := catalog.Locate(t.Context(), backend.Dir(dirs[0]), catalog.Moment{})
		require.NoError(t, err)
		require.Equal(t, m.g.LastTID(), aside.Upto)
		require.NoDirExists(t, m.repo.Path("log"))
	}
}

func TestAHistoryIsNotSetAsideIntoTheQuarantineOfAnother(t *testing.T) {
	m := newMaster(t)
	m.backup()
	other := m.repo.Path("quarantine-2020-01-01-00-00-00")
	require.NoError(t, os.Mkdir(other, 0o755))
	require.NoError(t, os.WriteFile(other+"/2019-01-01-00-00-00.fs", nil, 0o644))

	dir, err := repository.SetAside(t.Context(), m.repo)
	require.NoError(t, err)
	require.NotEqual(t, filepath.Base(other), dir)
}
