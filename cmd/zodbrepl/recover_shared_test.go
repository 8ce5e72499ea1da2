package main

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/restore/restoretest"
)

func TestTheRecoveryOfACopyMovesNoBlobOfTheLiveSite(t *testing.T) {
	s := newOffsite(t, "directory")
	g, err := fixtures.Create("live.fs", fixtures.Options{NoSync: true})
	require.NoError(t, err)
	restoretest.CommitBlobs(t, g, "live", 1)
	restoretest.CommitBlobs(t, g, "live", 2)
	require.NoError(t, g.Close())
	require.NoError(t, os.Mkdir("own", 0o755))
	s.run(0, "backup -f live.fs --blobs live -r own")
	first := s.run(0, "recover -r own -o copy.fs --blobs live")
	s.run(0, "recover -r own -o copy.fs --blobs live --at before:latest")
	s.run(0, "verify -r own --blobs live")
	require.Contains(t, first, "shares the blob directory of another Data.fs")
	require.Contains(t, s.run(0, "recover -r own -o live.fs --blobs live --at before:latest"), "live.replaced: 1 blob")
}
