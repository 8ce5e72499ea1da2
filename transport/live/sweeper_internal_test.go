package live

import (
	"context"
	"io/fs"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
)

type listCounter struct {
	backend.Dir
	lists int
}

func (c *listCounter) Abilities() backend.Abilities { return backend.SegmentsJournals }

func (c *listCounter) List(ctx context.Context, dir string) ([]fs.DirEntry, error) {
	c.lists++
	return c.Dir.List(ctx, dir)
}

func TestASweepThatComesLateDoesNotForgetTheJournalOfAnEarlierRun(t *testing.T) {
	g, err := fixtures.Create(filepath.Join(t.TempDir(), "Data.fs"), fixtures.Options{NoSync: true})
	require.NoError(t, err)
	defer g.Close()
	place := &listCounter{Dir: backend.Dir(t.TempDir())}
	w := newSweeper(&master{Options: Options{Repository: place.Dir}}, place)
	w.disown(history.Name{Epoch: 1, Number: 1})
	for _, mustList := range []bool{true, true, false} {
		_, err := g.Commit("", "", fixtures.Record{OID: 1, Data: []byte("one")})
		require.NoError(t, err)
		res, err := incremental.Backup(t.Context(), incremental.BackupOptions{Data: g.Path(), Repository: place.Dir})
		require.NoError(t, err)
		place.lists = 0
		require.NoError(t, w.remove(t.Context(), res.Boundary.Entry.Name))
		require.Equal(t, mustList, place.lists > 0, res.Boundary.Entry.Name)
	}
}
