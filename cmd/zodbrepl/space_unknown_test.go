package main

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/sys/diskspace"
)

func TestADiskWithoutASizeIsNotFull(t *testing.T) {
	const standby = " B --from TARGET --node-name b --config other.yaml"
	s := newUnlockedSite(t)
	t.Cleanup(diskspace.Simulate(func() (size, free int64) { return 0, 0 }, ".", s.dir))
	s.configure("targets: ['TARGET']\nfull-every: 1d")
	s.run(0, "backup")
	s.run(0, "watch --once"+standby)
	require.NotContains(t, s.run(0, "check"), "free")
	require.NotContains(t, s.run(1, "check --preflight"+standby), "free", "it only warns of the test's clock")
	require.Contains(t, s.run(0, "status"), "free space not known")
	require.Nil(t, s.statusJSON("").Copies[0].Free)
	require.Contains(t, s.run(2, "check --max-verify-age 1d"), "repo was not verified")

	s.waitDays(2)
	s.addBlobs(1)
	s.run(0, "backup")
	fulls, _ := filepath.Glob("repo/*.fsz")
	require.Len(t, fulls, 2)
}
