package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/sys/diskspace"
)

func TestNoServerStartsOnATargetsStateWhileTheRepositoryIsNotMounted(t *testing.T) {
	s := newSiteWithTwoChains(t, "directory")
	repo, err := filepath.EvalSymlinks("repo")
	require.NoError(t, err)
	unmount := diskspace.Simulate(func() (size, free int64) { return 1 << 41, 1 << 40 }, repo)
	t.Cleanup(unmount)
	s.run(0, "backup")

	unmount()
	s.loseRepository()
	require.NoError(t, os.Remove(s.data))
	require.Contains(t, s.run(1, "recover --if-missing"), "nothing is mounted there")
	require.NoFileExists(t, s.data)
}
