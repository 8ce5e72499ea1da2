//go:build interop

package interop

import (
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental/history"
)

// The entry is there after the first failure, so the next backup has nothing to write. It must not report success
// before the entry is durable.
func TestABackupFailsAsLongAsItsLogIsNotDurable(t *testing.T) {
	dir := t.TempDir()
	data, repo := filepath.Join(dir, "Data.fs"), filepath.Join(dir, "repo")
	require.NoError(t, os.Mkdir(repo, 0o755))
	g, err := fixtures.Create(data, fixtures.Options{NoSync: true})
	require.NoError(t, err)
	defer g.Close()
	backup := []string{binary, "backup", "-f", data, "-r", repo}
	failing := append([]string{"strace", "-D", "-f", "-o", filepath.Join(dir, "trace"), "-e", "trace=fsync",
		"-e", "inject=fsync:error=EIO", "-P", filepath.Join(repo, history.Dir)}, backup...)
	for n, c := range []struct{ commits, fails bool }{{true, false}, {true, true}, {false, true}, {false, true}, {}} {
		if c.commits {
			_, err := g.CommitRandom(rand.New(rand.NewPCG(uint64(n), 1)), 1, 100)
			require.NoError(t, err)
		}
		if !c.fails {
			out, err := exec.Command(backup[0], backup[1:]...).CombinedOutput()
			require.NoError(t, err, "run %d: %s", n, out)
			continue
		}
		out, err := exec.Command(failing[0], failing[1:]...).CombinedOutput()
		require.Error(t, err, "run %d: %s", n, out)
		require.Contains(t, string(out), "input/output error", "run %d", n)
		require.NotContains(t, string(out), "nothing new was published", "run %d", n)
	}
}
