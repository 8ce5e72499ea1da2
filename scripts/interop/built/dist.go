package built

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// Dist runs make dist in a copy of the checkout root, and returns the directory of the results, which lasts as long as
// the test.
func Dist(t *testing.T, root, umask string) string {
	t.Helper()
	const archive = "git ls-files -z --cached --others --exclude-standard | tar --null --ignore-failed-read -T - -c"
	return distOf(t, root, umask, archive)
}

// ReleaseDist is Dist for a commit in the history of the checkout.
func ReleaseDist(t *testing.T, root, commit string) string {
	t.Helper()
	return distOf(t, root, "022", "git archive "+commit)
}

// distOf runs make dist in the tree that the shell command archive prints as a tar file.
func distOf(t *testing.T, root, umask, archive string) string {
	t.Helper()
	dir := t.TempDir()
	cmd := exec.Command("bash", "-euc", `umask "$1"
		`+archive+` | tar -C "$2" -x --no-same-permissions -m
		make -C "$2" dist COMMIT=none SOURCE_DATE_EPOCH=1700000000`, "dist", umask, dir)
	cmd.Dir = root
	cmd.Env = append(os.Environ(), "MAKEFLAGS=")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "make dist: %s", out)
	return filepath.Join(dir, "dist")
}
