package built

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// PloneSite returns the directory of the real Plone site of scripts/plonesite, which nobody may change. root is that
// of the checkout. The first call on a machine builds the site.
func PloneSite(t *testing.T, root string) string {
	t.Helper()
	var log strings.Builder
	cmd := exec.Command(filepath.Join(root, "scripts/plonesite/site.sh"))
	cmd.Stderr = &log
	out, err := cmd.Output()
	require.NoError(t, err, log.String())
	return strings.TrimSpace(string(out))
}

// CopyPloneSite copies the Data.fs and the blobs of that site into a directory.
func CopyPloneSite(t *testing.T, root, dir string) {
	t.Helper()
	site := PloneSite(t, root)
	data, err := os.ReadFile(filepath.Join(site, "Data.fs"))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "Data.fs"), data, 0o600))
	require.NoError(t, os.CopyFS(filepath.Join(dir, "blobs"), os.DirFS(filepath.Join(site, "blobs"))))
}
