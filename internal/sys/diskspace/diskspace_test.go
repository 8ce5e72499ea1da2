package diskspace_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/sys/diskspace"
)

func TestASimulatedDiskCoversItsDirectoriesAlone(t *testing.T) {
	root := t.TempDir()
	for _, dir := range []string{"site/repo", "site/mount", "site2", "scratch"} {
		require.NoError(t, os.MkdirAll(filepath.Join(root, dir), 0o700))
	}
	at := func(dir string) diskspace.Disk {
		disk, err := diskspace.At(filepath.Join(root, dir))
		require.NoError(t, err)
		return disk
	}
	real := at("site")
	require.Positive(t, real.Size)

	stop := diskspace.Simulate(func() (int64, int64) { return 100, 40 }, root+"/site", root+"/scratch")
	defer diskspace.Simulate(func() (int64, int64) { return 10, -1 }, root+"/site/mount")()
	require.Equal(t, diskspace.Disk{Device: at("scratch").Device, ID: at("scratch").ID, Size: 100, Free: 40,
		Files: -1}, at("site/repo"))
	require.Zero(t, at("site/mount").Free)
	require.NotEqual(t, at("site").Device, at("site/mount").Device)
	require.Equal(t, real.Device, at("site2").Device)
	_, err := diskspace.At(root + "/site/missing")
	require.ErrorIs(t, err, fs.ErrNotExist)

	stop()
	require.Equal(t, real.Device, at("site").Device)
}
