package built

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// Dist runs make dist for the version 1.0.0 in a copy of the checkout root, and returns the directory of the results,
// which lasts as long as the test.
func Dist(t *testing.T, root, umask string) string {
	t.Helper()
	dir := t.TempDir()
	cmd := exec.Command("bash", "-euc", `umask "$1"
		git ls-files -z --cached --others --exclude-standard |
			tar --null --ignore-failed-read -T - -c | tar -C "$2" -x --no-same-permissions -m
		make -C "$2" dist VERSION=v1.0.0 COMMIT=none SOURCE_DATE_EPOCH=1700000000`, "dist", umask, dir)
	cmd.Dir, cmd.Env = root, append(os.Environ(), "MAKEFLAGS=")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "make dist: %s", out)
	return filepath.Join(dir, "dist")
}
