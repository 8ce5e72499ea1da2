package app

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestASuffixBehindAPathNamesWhatLiesBesideIt(t *testing.T) {
	root, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	require.NoError(t, os.MkdirAll(filepath.Join(root, "mnt/disk/blobs"), 0o755))
	require.NoError(t, os.Symlink("mnt/disk", filepath.Join(root, "link")))
	t.Chdir(filepath.Join(root, "mnt"))
	for path, want := range map[string]string{
		"disk/blobs":         "disk/blobs",
		"disk/blobs/":        "disk/blobs",
		"disk//./blobs/.":    "disk/blobs",
		"..old":              "..old",
		".":                  root + "/mnt",
		"./":                 root + "/mnt",
		"..":                 root,
		"disk/..":            root + "/mnt",
		"../mnt/disk/":       root + "/mnt/disk",
		root + "/link/":      root + "/link",
		root + "/link/../x/": root + "/mnt/x",
		"../link/..":         root + "/mnt",
	} {
		got, err := CleanPath(path)
		require.NoError(t, err, path)
		require.Equal(t, want, got, path)
	}
	_, err = CleanPath("missing/../disk")
	require.ErrorIs(t, err, os.ErrNotExist)
}
