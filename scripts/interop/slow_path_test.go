//go:build interop

package interop

import (
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/internal/testing/testkit"
)

// slowSite is a master whose configuration names its paths through a link. If the disk of the link answers late, a
// command with the real paths does not learn that they are configured. It must not act as if they were not.
type slowSite struct {
	t                             *testing.T
	dir, link, config, data, repo string
	delay                         string // of each look at the slow path
}

// newSlowSite writes the configuration, in which LINK is the linked directory and DIR the one above.
func newSlowSite(t *testing.T, configuration string) slowSite {
	testkit.Long(t, "each call that strace delays takes seconds")
	t.Parallel()
	dir := t.TempDir()
	site := mkdir(t, dir, "site")
	s := slowSite{t: t, dir: dir, link: filepath.Join(dir, "link"), config: filepath.Join(dir, "zodbrepl.yaml"),
		data: filepath.Join(site, "Data.fs"), repo: mkdir(t, site, "repo"), delay: "3s"}
	require.NoError(t, os.Symlink(site, s.link))
	mkdir(t, dir, "target")
	g, err := fixtures.Create(s.data, fixtures.Options{NoSync: true})
	require.NoError(t, err)
	defer g.Close()
	_, err = g.CommitRandom(rand.New(rand.NewPCG(1, 1)), 1, 100)
	require.NoError(t, err)
	configuration = strings.NewReplacer("LINK", s.link, "DIR", dir).Replace(configuration)
	require.NoError(t, os.WriteFile(s.config, []byte(configuration), 0o644))
	return s
}

// requireFailure runs a command while a path below the link is slow.
func (s slowSite) requireFailure(slow, want string, args ...string) {
	s.t.Helper()
	strace := exec.Command("strace", "-f", "-o", filepath.Join(s.dir, "trace"), "-e", "trace=newfstatat",
		"-e", "inject=newfstatat:delay_enter="+s.delay, "-P", filepath.Join(s.link, slow), binary)
	strace.Args = append(append(strace.Args, args...), "--config", s.config)
	out, err := strace.CombinedOutput()
	require.Error(s.t, err, "%s: %s", slow, out)
	require.Contains(s.t, string(out), want, slow)
}

func TestASlowDiskSkipsNeitherTheFencingHookNorTheTargets(t *testing.T) {
	s := newSlowSite(t, `storages:
  main: {data: LINK/Data.fs, repository: LINK/repo, targets: [DIR/target]}
  other: {data: LINK/standby/Data.fs, from: DIR/target, before-promote: exit 7}
`)
	standby := filepath.Join(mkdir(t, s.dir, "site/standby"), "Data.fs")
	zodbrepl(t, "backup", "--config", s.config, "-f", s.data, "-r", s.repo)
	zodbrepl(t, "watch", "--config", s.config, "--data", standby, "--once")

	s.requireFailure("standby/Data.fs", "whether the configuration has a hook", "promote", "--data", standby)
	s.requireFailure("Data.fs", "the targets are not known", "backup", "-f", s.data, "-r", s.repo)
	s.requireFailure("repo", "the targets are not known", "backup", "-f", s.data, "-r", s.repo)
	s.requireFailure("repo", "--target", "ship", "-r", s.repo)
}

func TestASlowDiskSendsNoPlainText(t *testing.T) {
	s := newSlowSite(t, `storages:
  main: {data: LINK/Data.fs, repository: LINK/repo, targets: [DIR/target], key: DIR/keys/writer.key}
`)
	zodbrepl(t, "keygen", "--output", filepath.Join(s.dir, "keys"))
	zodbrepl(t, "backup", "--config", s.config)

	other := mkdir(t, s.dir, "other")
	s.requireFailure("repo", "whether the targets are to be encrypted", "ship", "-r", s.repo, "--target", other)
	sent, err := os.ReadDir(other)
	require.NoError(t, err)
	require.Empty(t, sent)
}

func TestASlowDiskHidesNoRecoveryKeyFromCheck(t *testing.T) {
	s := newSlowSite(t, `storages:
  main: {data: LINK/Data.fs, repository: LINK/repo, targets: [DIR/target], key: LINK/keys/writer.key}
`)
	zodbrepl(t, "keygen", "--output", filepath.Join(s.link, "keys"))
	zodbrepl(t, "backup", "--config", s.config)

	s.delay = "8s"
	s.requireFailure("keys/recovery.key", "cannot tell whether recovery.key is still on this master", "check")
}
