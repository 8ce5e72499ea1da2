//go:build interop

package interop

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/internal/testing/testkit"
)

// The configuration names its paths through a link, whose disk answers late. So a command with the real paths does not
// learn that they are configured. It must not act as if they were not.
func TestASlowDiskSkipsNeitherTheFencingHookNorTheTargets(t *testing.T) {
	testkit.Long(t, "each call that strace delays takes three seconds")
	t.Parallel()
	dir := t.TempDir()
	site, link, config := mkdir(t, dir, "site"), filepath.Join(dir, "link"), filepath.Join(dir, "zodbrepl.yaml")
	require.NoError(t, os.Symlink(site, link))
	data, repo := filepath.Join(site, "Data.fs"), mkdir(t, site, "repo")
	standby, target := filepath.Join(mkdir(t, site, "standby"), "Data.fs"), mkdir(t, dir, "target")
	g, err := fixtures.Create(data, fixtures.Options{NoSync: true})
	require.NoError(t, err)
	defer g.Close()
	_, err = g.CommitRandom(rand.New(rand.NewPCG(1, 1)), 1, 100)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(config, fmt.Appendf(nil, `storages:
  main: {data: %[1]s/Data.fs, repository: %[1]s/repo, targets: [%[2]s]}
  other: {data: %[1]s/standby/Data.fs, from: %[2]s, before-promote: exit 7}
`, link, target), 0o644))
	zodbrepl(t, "backup", "--config", config, "-f", data, "-r", repo)
	zodbrepl(t, "watch", "--config", config, "--data", standby, "--once")

	for _, c := range []struct {
		slow, want string
		args       []string
	}{
		{"standby/Data.fs", "whether the configuration has a hook", []string{"promote", "--data", standby}},
		{"Data.fs", "the targets are not known", []string{"backup", "-f", data, "-r", repo}},
		{"repo", "the targets are not known", []string{"backup", "-f", data, "-r", repo}},
	} {
		strace := exec.Command("strace", "-f", "-o", filepath.Join(dir, "trace"), "-e", "trace=newfstatat",
			"-e", "inject=newfstatat:delay_enter=3s", "-P", filepath.Join(link, c.slow), binary)
		strace.Args = append(append(strace.Args, c.args...), "--config", config)
		out, err := strace.CombinedOutput()
		require.Error(t, err, "%s: %s", c.slow, out)
		require.Contains(t, string(out), c.want, c.slow)
	}
}
