package main

import (
	"os"
	"strings"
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

	const intoLive = "recover -r TARGET -o copy.fs --blobs live"
	for n, point := 1, any(nil); point != "renamed"; n++ { // the last one leaves the list of the blobs to move
		s.run(0, intoLive)
		point = dieAtPoint(t, n, strings.Fields(s.expand("zodbrepl "+intoLive+" --at before:latest")))
		require.Contains(t, s.run(0, intoLive+" --at before:latest"), "another Data.fs may need them", point)
		s.run(0, "verify -r repo --blobs live")
	}

	status := s.stored("/standby/")[0] // only it knows of the standby
	good := s.read(status)
	s.damage("/standby/", func([]byte) []byte { return []byte("{") })
	requireKept("TARGET", "b/blobs")
	s.damage("/standby/", func([]byte) []byte { return good })

	require.NoError(t, os.Remove("live.fs"+usedExt))
	requireKept("TARGET", "live")
	require.Contains(t, rollBack("-r TARGET -o live.fs --blobs live"), "live.replaced: 1 blob")
}
