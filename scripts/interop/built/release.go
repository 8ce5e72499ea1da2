package built

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// Release builds zodbrepl as it was at a commit in the history of the checkout root, and returns the path of the
// binary, which lasts as long as the test.
func Release(t *testing.T, root, commit string) string {
	t.Helper()
	tree := t.TempDir()
	run := func(dir, program string, args ...string) {
		cmd := exec.Command(program, args...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "CGO_ENABLED=0")
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "building release %s, which needs a clone with the whole history: %s", commit, out)
	}
	binary := filepath.Join(tree, "zodbrepl")
	run(root, "git", "archive", "-o", filepath.Join(tree, "source.tar"), commit)
	run(tree, "tar", "-xf", "source.tar")
	// With -trimpath, the build cache also serves the next temporary directory.
	run(tree, "go", "build", "-trimpath", "-buildvcs=false", "-tags", "urfave_cli_no_docs",
		"-ldflags", "-s -w -X main.version="+commit, "-o", binary, "./cmd/zodbrepl")
	return binary
}
