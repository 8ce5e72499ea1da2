package browse_test

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse"
	. "zodbrepl/restore/browse/browsetest"
	"zodbrepl/restore/browse/dump"
	"zodbrepl/restore/browse/inventory"
	"zodbrepl/restore/restoretest"
)

func TestAnInterruptedSearchKeepsItsFindingsAndSaysHowFarItCame(t *testing.T) {
	s := NewSite(t)
	packedTo := s.Store("editor", SmallTree(NewsTree, "page", Page), Document("Second"))
	s.BackupAll()
	s.Pack()
	s.Store("editor", Document("Third"))
	s.Store("editor", SmallTree(NewsTree))
	s.BackupAll()
	requireInterrupted := func(a browse.Answer) {
		t.Helper()
		require.True(t, a.IsPartial)
		want := "the search was interrupted, so the result is incomplete up to " + browse.TIDText(packedTo)
		require.Equal(t, []string{want}, a.Problems)
		require.ErrorIs(t, a.Err(), context.Canceled)
		require.Equal(t, 1, fault.ExitCode(a.Err()))
		require.NotContains(t, strings.Join(a.Warnings, "\n"), "-r")
	}

	ctx, interrupted := InterruptAt(t, 2)
	l, err := inventory.Removed(ctx, s.Ask("/Plone", OnlyRepository, interrupted), nil)
	require.NoError(t, err)
	require.Len(t, l.Removed, 1)
	requireInterrupted(l.Answer)

	ctx, interrupted = InterruptAt(t, 1)
	o, err := readHistory(ctx, s.Ask("/Plone/news/page", interrupted))
	require.NoError(t, err)
	require.Len(t, o.Revisions, 2)
	requireInterrupted(o.Answer)

	ctx, interrupted = InterruptAt(t, 1)
	_, err = dump.Write(ctx, s.Ask("/Plone/news/a.pdf", interrupted), dump.Options{Output: s.Out})
	require.ErrorIs(t, err, context.Canceled)
	require.Empty(t, restoretest.FileNames(t, s.Out))
}
