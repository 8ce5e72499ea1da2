package main

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/restore/restoretest"
)

func TestTheRecoveryOfACopyMovesNoBlobOfALiveSite(t *testing.T) {
	s := newOffsite(t, "directory")
	g, err := fixtures.Create("live.fs", fixtures.Options{NoSync: true})
	require.NoError(t, err)
	restoretest.CommitBlobs(t, g, "live", 1)
	restoretest.CommitBlobs(t, g, "live", 2)
	require.NoError(t, g.Close())
	s.run(0, "backup -f live.fs --blobs live -r repo --target TARGET")
	s.run(0, "watch --once --from TARGET B")
	rollBack := func(options string) string {
		s.run(0, "recover "+options)
		return s.run(0, "recover --at before:latest "+options)
	}
	requireKept := func(from, dir string) {
		t.Helper()
		out := rollBack("-r " + from + " -o copy.fs --blobs " + dir)
		s.run(0, "verify -r repo --blobs "+dir)
		require.Contains(t, out, "another Data.fs may need them")
	}
	requireKept("repo", "live")
	requireKept("TARGET", "live")
	requireKept("TARGET", "b/blobs")
	require.Contains(t, rollBack("-r TARGET -o out/Data.fs --blobs out/blobs"), "blobs.replaced: 1 blob")

	require.NoError(t, os.Remove("live.fs"+usedExt))
	requireKept("TARGET", "live")
	require.Contains(t, rollBack("-r TARGET -o live.fs --blobs live"), "live.replaced: 1 blob")
}
