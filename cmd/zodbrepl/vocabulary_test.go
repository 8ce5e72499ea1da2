package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnUnknownCommandSuggestsTheOneThatMayBeMeant(t *testing.T) {
	for typed, meant := range map[string]string{"restore": "recover", "Restore": "recover", "statsu": "status"} {
		require.Contains(t, said(t, 2, typed+" -r repo"), "did you mean "+meant+"?")
	}
	require.NotContains(t, said(t, 2, "xyz"), "did you mean")
}

func TestADataFSThatIsAnArgumentMayBeGivenAsAnOption(t *testing.T) {
	s := newOffsite(t, "directory")
	s.backup()
	for _, line := range []string{"inspect", "diff repo"} {
		require.Equal(t, s.run(0, line+" a/Data.fs"), s.run(0, line+" -f a/Data.fs"))
		require.Contains(t, s.run(2, line+" a/Data.fs -f a/Data.fs"), "give only one of")
	}
}

func TestPruneSaysThatAnOptionAddsToTheConfiguredPolicy(t *testing.T) {
	s := newOffsite(t, "directory")
	s.backup()
	s.configure("keep-monthly: 12\nkeep-last: 5")
	require.Contains(t, s.run(0, "prune --dry-run --keep-last 1"), `the settings also have keep-monthly"`)
	require.Empty(t, s.run(0, "prune --keep-last 1"), "cron would mail it")
	for _, options := range []string{"", "--keep-last 1 --keep-monthly 0", "-r repo --keep-last 1"} {
		require.NotContains(t, s.run(0, "prune --dry-run "+options), "configured policy")
	}
}
