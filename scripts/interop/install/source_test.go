//go:build interop

// Package install tests the installations from source: with pip, make install and go install.
package install

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// shell runs programs in a directory, with more variables.
type shell struct {
	t   *testing.T
	dir string
	env []string
}

func (s shell) try(words ...string) (string, error) {
	cmd := exec.Command(words[0], words[1:]...)
	cmd.Dir = s.dir
	cmd.Env = append(cmd.Environ(), "MAKEFLAGS=", "CGO_ENABLED=0", "GOFLAGS=-buildvcs=auto", "PIP_NO_INDEX=1",
		"PIP_NO_CACHE_DIR=1", "PIP_DISABLE_PIP_VERSION_CHECK=1")
	cmd.Env = append(cmd.Env, s.env...)
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

func (s shell) run(words ...string) string {
	s.t.Helper()
	out, err := s.try(words...)
	require.NoError(s.t, err, "%q: %s", words, out)
	return out
}

func (s shell) refuses(reason string, words ...string) {
	s.t.Helper()
	out, err := s.try(words...)
	require.Error(s.t, err, out)
	require.Contains(s.t, out, reason)
	require.Contains(s.t, out, "nothing was installed")
	require.NotContains(s.t, out, "Traceback")
}

// checkout returns the working tree.
func checkout(t *testing.T) shell {
	root, err := filepath.Abs("../../..")
	require.NoError(t, err)
	return shell{t: t, dir: root}
}

// repository returns a new git repository with the files of the working tree, as version 1.2.3.
func repository(t *testing.T) shell {
	s := shell{t: t, dir: filepath.Join(t.TempDir(), "the source")}
	checkout(t).run("bash", "-euc", `mkdir "$0"
		git ls-files -z --cached --others --exclude-standard | tar --null --ignore-failed-read -T - -c | tar -C "$0" -x
		cd "$0"
		export GIT_CONFIG_GLOBAL=/dev/null
		sed -i 's/^var version = .*/var version = "1.2.3"/' cmd/zodbrepl/version.go
		git init -q
		git add .
		git -c user.name=test -c user.email=test@localhost -c gc.auto=0 commit -qm source`, s.dir)
	return s
}

// newVenv returns the directory of an empty virtual environment, and the command of a pip for it.
func newVenv(t *testing.T) (dir string, pip []string) {
	dir, python := filepath.Join(t.TempDir(), "a venv"), filepath.Join(checkout(t).dir, ".venv/bin/python")
	checkout(t).run(python, "-m", "venv", "--without-pip", dir)
	return dir, []string{python, "-m", "pip", "--python", filepath.Join(dir, "bin/python")}
}

type build struct{ Version, Commit string }

func (s shell) head() build {
	return build{s.run("scripts/version.sh"), s.run("git", "rev-parse", "HEAD")}
}

// works backs up and recovers a database with blobs outside the checkout, and returns the binary's version.
func works(t *testing.T, binary string) (b build) {
	site, fixtures := shell{t: t, dir: t.TempDir()}, filepath.Join(checkout(t).dir, "fixtures/data")
	site.run("cp", "-r", fixtures+"/blobs.fs", fixtures+"/blobs", ".")
	site.run("mkdir", "repo")
	site.run("env", "-i", binary, "backup", "-f", "blobs.fs", "--blobs", "blobs", "-r", "repo")
	site.run("rm", "-r", "blobs.fs", "blobs")
	site.run("env", "-i", binary, "recover", "-r", "repo", "-o", "new.fs", "--blobs", "new")
	site.run("cmp", fixtures+"/blobs.fs", "new.fs")
	site.run("diff", "-r", fixtures+"/blobs/0x00", "new/0x00")
	require.NoError(t, json.Unmarshal([]byte(site.run(binary, "version", "--json")), &b))
	return b
}

func write(t *testing.T, path, text string) {
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
	require.NoError(t, os.WriteFile(path, []byte(text), 0o644))
}
