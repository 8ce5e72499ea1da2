package catalog_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/restore/restoretest"
)

func TestOnlyAVerifiedIncrementYieldsAResult(t *testing.T) {
	v := restoretest.NewVault(t)
	v.Commit(3)
	v.Backup(restoretest.Uncompressed)
	ctx, inc, from := t.Context(), v.Increments()[0], catalog.From(v.Repo, 1)
	want := inc.Entry.Data.FirstTID
	first := func(scan *filestorage.Checker) func() filestorage.TID {
		scan.OnEnd = func(int64) error { return streams.ErrEnough }
		return func() filestorage.TID { return scan.Extent().Last }
	}
	got, err := catalog.Fold(ctx, from, inc, first)
	require.NoError(t, err)
	require.Equal(t, want, got)

	restoretest.Change(t, v.Repo.Path(inc.File), func(b []byte) []byte { b[len(b)-9]++; return b })
	got, err = catalog.Fold(ctx, from, inc, first)
	require.ErrorIs(t, err, fault.Corrupt, "the damage is after all that the visitor reads")
	require.Zero(t, got)
	span, err := catalog.Fold(ctx, from, inc, catalog.SpanUpTo(want))
	require.ErrorIs(t, err, fault.Corrupt)
	require.Zero(t, span)
	has, err := inc.Has(ctx, v.Repo, want)
	require.ErrorIs(t, err, fault.Corrupt)
	require.False(t, has)

	var seen func() filestorage.TID
	require.NoError(t, catalog.Peek(ctx, from, inc, func(scan *filestorage.Checker) { seen = first(scan) }))
	require.Equal(t, want, seen())
}
