package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// mayGroupRead reports whether the group may read any file below a directory.
func mayGroupRead(t *testing.T, dir string) (may bool) {
	t.Helper()
	require.NoError(t, filepath.Walk(dir, func(_ string, fi fs.FileInfo, err error) error {
		if err == nil && fi.IsDir() && fi.Mode()&0o010 == 0 {
			return fs.SkipDir
		}
		may = may || err == nil && !fi.IsDir() && fi.Mode()&0o040 != 0
		return err
	}))
	return may
}

func TestNewBackupsAreAsPrivateAsTheirSourceUnlessTheirDirectoryIsShared(t *testing.T) {
	for name, c := range map[string]struct {
		kind             string
		site, data, dirs fs.FileMode
		repo, target     bool // the group may read it
	}{
		"a private Data.fs":            {"directory", 0o755, 0o600, 0o755, false, false},
		"one in a private directory":   {"directory", 0o700, 0o644, 0o755, false, false},
		"one that its group reads":     {"directory", 0o755, 0o640, 0o755, true, true},
		"a directory for its group":    {"directory", 0o755, 0o600, 0o750, true, true},
		"a directory with setgid":      {"directory", 0o755, 0o600, 0o755 | fs.ModeSetgid, true, true},
		"the group of another host":    {"sftp", 0o755, 0o640, 0o755, true, false},
		"a shared directory over SFTP": {"sftp", 0o755, 0o600, 0o775, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newOffsite(t, c.kind)
			modes := map[string]fs.FileMode{"a": c.site, s.data: c.data, "repo": c.dirs, s.dir: c.dirs}
			for path, mode := range modes {
				require.NoError(t, os.Chmod(path, mode))
			}
			s.backup()
			require.Equal(t, c.repo, mayGroupRead(t, "repo"))
			require.Equal(t, c.target, mayGroupRead(t, s.dir))
		})
	}
}

func TestARepositoryThatContinuesATargetIsPrivateToo(t *testing.T) {
	s := newOffsite(t, "directory")
	s.backup()
	require.NoError(t, os.RemoveAll("repo"))
	require.NoError(t, os.Mkdir("repo", 0o700))
	for path, mode := range map[string]fs.FileMode{"repo": 0o755, s.dir: 0o755, s.data: 0o600} {
		require.NoError(t, os.Chmod(path, mode))
	}
	s.run(0, "backup A -r repo --target TARGET")
	require.False(t, mayGroupRead(t, "repo"))
	require.True(t, mayGroupRead(t, s.dir), "a standby may follow the existing copy through its group")

	require.NoError(t, os.Chmod("repo", 0o755))
	require.Contains(t, s.run(1, "check --preflight -f a/Data.fs -r repo"), "chmod 700")
}

func TestRecoveredBlobsAreAsPrivateAsTheRecoveredDataFs(t *testing.T) {
	s := newOffsite(t, "directory")
	s.backup()
	for _, dir := range []string{"out", "b"} {
		require.NoError(t, os.Chmod(dir, 0o755))
	}
	s.run(0, "recover -r repo --at latest -o out/Data.fs --blobs out/blobs")
	s.run(0, "watch --once B --from TARGET")
	require.False(t, mayGroupRead(t, "out/blobs"))
	require.False(t, mayGroupRead(t, "b/blobs"))
}
