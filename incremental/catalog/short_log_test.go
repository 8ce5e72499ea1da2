package catalog_test

import (
	"context"
	"io/fs"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
)

type bucketDir struct{ backend.Dir }

func (bucketDir) Abilities() backend.Abilities { return backend.StoresObjects }

func entry(epoch int, number int64) history.Name { return history.Name{Epoch: epoch, Number: number} }

func listLog(ctx context.Context, src backend.Source) (names []history.Name, err error) {
	entries, err := src.List(ctx, history.Dir)
	for _, e := range entries {
		name, _ := history.ParseName(e.Name())
		names = append(names, name)
	}
	return names, err
}

func TestAShortLogShowsTheEndOfEachEpoch(t *testing.T) {
	ctx, dir := t.Context(), bucketDir{backend.Dir(t.TempDir())}
	_, err := listLog(ctx, catalog.ShortLog(dir, []history.Name{entry(1, 5)}))
	require.ErrorIs(t, err, fs.ErrNotExist)
	for epoch, last := range map[int]int64{1: 6, 2: 3, 3: 5, 4: 1} {
		for number := range last + 1 {
			require.NoError(t, dir.Create(ctx, entry(epoch, number).Path(), nil))
		}
	}

	names, err := listLog(ctx, catalog.ShortLog(dir, []history.Name{entry(1, 5), entry(2, 9), entry(3, 5)}))
	require.NoError(t, err)
	require.Equal(t, []history.Name{
		entry(1, 0), entry(1, 4), entry(1, 5), entry(1, 6), // it goes on after the known entry
		entry(2, 0), entry(2, 1), entry(2, 2), entry(2, 3), // the known entry is lost
		entry(3, 0), entry(3, 4), entry(3, 5),
		entry(4, 0), entry(4, 1), // a later epoch
	}, names)
}
