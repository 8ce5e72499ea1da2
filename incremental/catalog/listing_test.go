package catalog_test

import (
	"context"
	"io/fs"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/restore/restoretest"
)

// overtaken lists a log as a directory does that gets entries meanwhile: with only some of those.
type overtaken struct{ backend.Source }

func (o overtaken) List(ctx context.Context, dir string) ([]fs.DirEntry, error) {
	all, err := o.Source.List(ctx, dir)
	if n := len(all); dir == history.Dir {
		all = slices.Concat(all[:n-5], all[n-4:n-3], all[n-1:])
	}
	return all, err
}

func TestEntriesThatArriveDuringAListingAreNoGap(t *testing.T) {
	v := restoretest.NewVault(t)
	chains(v, rand.New(rand.NewPCG(1, 1)), 1, 5, false)
	c, err := catalog.Read(t.Context(), overtaken{v.Repo}, catalog.Options{})
	require.NoError(t, err)
	require.Empty(t, c.Newest().Problems)
	require.Len(t, c.Past.Increments, 6)
}

func TestAnOutlookPausesBeforeEachOldChain(t *testing.T) {
	v, pauses := restoretest.NewVault(t), 0
	chains(v, rand.New(rand.NewPCG(1, 1)), 3, 2, false)
	repo, err := repository.OpenAbridged(t.Context(), v.Repo, 1)
	require.NoError(t, err)
	_, err = retention.Outlook(t.Context(), repo, retention.Options{Keep: retention.Keep{Last: 1},
		Progress: func(int64, int64) { pauses++ }})
	require.NoError(t, err)
	require.Equal(t, 2, pauses)
}
