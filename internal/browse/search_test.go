package browse

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
	"zodbrepl/restore/restoretest"
)

// interruptAt returns a context that ends when a request announces its nth chain.
func interruptAt(t *testing.T, n int) (context.Context, func(*Request)) {
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	return ctx, func(r *Request) {
		r.Tell = func(line string) {
			n -= strings.Count(line, "of scratch space")
			if n == 0 {
				cancel()
			}
		}
	}
}

func TestAnInterruptedSearchKeepsItsFindingsAndSaysHowFarItCame(t *testing.T) {
	s := newSite(t)
	packedTo := s.commit("editor", smallTree(newsTree, "page", page), document("Second"))
	s.backup()
	s.pack()
	s.commit("editor", document("Third"))
	s.commit("editor", smallTree(newsTree))
	s.backup()
	requireInterrupted := func(a Answer) {
		t.Helper()
		require.True(t, a.IsPartial)
		want := "the search was interrupted, so the result is incomplete up to " + tidText(packedTo)
		require.Equal(t, []string{want}, a.Problems)
		require.ErrorIs(t, a.Err(), context.Canceled)
		require.Equal(t, 1, fault.ExitCode(a.Err()))
		require.NotContains(t, strings.Join(a.Warnings, "\n"), "-r")
	}

	ctx, interrupted := interruptAt(t, 2)
	l, err := Removed(ctx, s.ask("/Plone", onlyRepository, interrupted), nil)
	require.NoError(t, err)
	require.Len(t, l.Removed, 1)
	requireInterrupted(l.Answer)

	ctx, interrupted = interruptAt(t, 1)
	o, err := History(ctx, s.ask("/Plone/news/page", interrupted))
	require.NoError(t, err)
	require.Len(t, o.Revisions, 2)
	requireInterrupted(o.Answer)

	ctx, interrupted = interruptAt(t, 1)
	_, err = Dump(ctx, s.ask("/Plone/news/a.pdf", interrupted), DumpOptions{Output: s.out})
	require.ErrorIs(t, err, context.Canceled)
	require.Empty(t, restoretest.FileNames(t, s.out))
}
