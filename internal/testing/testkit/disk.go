package testkit

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// OtherDisk returns an empty directory on another file system than that of t.TempDir, or skips the test.
func OtherDisk(t *testing.T) string {
	file := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	for _, base := range []string{"/dev/shm", "/var/tmp"} {
		dir, err := os.MkdirTemp(base, "zodbrepl")
		if err != nil {
			continue
		}
		t.Cleanup(func() { os.RemoveAll(dir) })
		if os.Link(file, filepath.Join(dir, "link")) != nil {
			return dir
		}
	}
	t.Skip("there is one file system only")
	return ""
}
