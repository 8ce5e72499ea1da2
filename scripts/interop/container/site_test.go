//go:build interop

package container

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// site does with a deployment what Compose or the kubelet would do.
type site struct {
	deployment
	t               *testing.T
	ours, theirs    image
	volumes         string
	sidecar, server *container
	blobs           int    // committed so far
	last            string // the tid of the last commit
}

func newSite(t *testing.T, archive string, d deployment) *site {
	isolate(t)
	require.Equal(t, d.recover.image, d.backup.image)
	return &site{deployment: d, t: t, ours: unpack(t, archive, d.backup.image), theirs: zeoImage(t),
		volumes: t.TempDir()}
}

func (s *site) path(inVolumes string) string { return filepath.Join(s.volumes, inVolumes) }

// volume returns the directory of a volume, and creates it if it is missing.
func (s *site) volume(i image, m mount) string {
	dir := s.path(m.Name)
	switch _, err := os.Stat(dir); {
	case err == nil:
	case s.fsGroup == 0:
		run(s.t, "cp", "-a", filepath.Join(i.root, m.Path), dir)
	default: // a new file system
		run(s.t, "install", "-d", "-m", "2775", "-g", strconv.Itoa(s.fsGroup), dir)
		require.NoError(s.t, os.Mkdir(filepath.Join(dir, "lost+found"), 0o700))
	}
	return dir
}

// secret makes a volume of the files in dir as the kubelet does: links to files of root that the fsGroup can read.
func (s *site) secret(name, dir string) {
	run(s.t, "sh", "-ec", `mkdir -m 3777 "$0"; cd "$0"; mkdir -m 755 ..1; ln -s ..1 ..data
		install -g "$2" -m "$3" "$1"/* ..1; ln -s ..data/* .`,
		s.path(name), dir, strconv.Itoa(s.fsGroup), fmt.Sprintf("%o", s.secretMode))
}

func (s *site) lose(volume string) { run(s.t, "rm", "-r", s.path(volume)) }

func (s *site) setenv(variables ...string) {
	s.recover.env, s.backup.env = append(s.recover.env, variables...), append(s.backup.env, variables...)
}

func (s *site) start(i image, c service) *container {
	s.t.Helper()
	var mounts []object
	for _, m := range c.mounts {
		mounts = append(mounts, bind(s.volume(i, m), m.Path, m.ReadOnly))
	}
	return i.start(s.t, c.args, c.env, mounts)
}

// once runs a command in a new container, as docker compose run does, and requires its exit code.
func (s *site) once(code int, args ...string) string {
	s.t.Helper()
	command := s.recover
	command.args = args
	c := s.start(s.ours, command)
	require.Equal(s.t, code, c.wait(), "%s: %s", args, c.output())
	return c.output()
}

// up starts new containers, requires that the site has every blob so far, and commits more.
func (s *site) up() {
	s.t.Helper()
	s.once(0, s.recover.args...)
	s.sidecar = s.start(s.ours, s.backup)
	s.server = s.start(s.theirs, s.zeo)
	s.server.awaitProbe(s.zeo.probe)
	s.commit()
	s.sidecar.awaitProbe(s.backup.probe)
}

func (s *site) commit() {
	s.t.Helper()
	const more = 3
	s.last = run(s.t, absolute(s.t, ".venv/bin/python"), "client.py", strconv.Itoa(s.blobs), strconv.Itoa(more))
	s.blobs += more
}

// down stops ZEO, and then the backup.
func (s *site) down() {
	s.t.Helper()
	if s.zeo.preStop != nil {
		_ = s.server.exec(s.zeo.preStop...).Run() // the end of the container may kill the hook
		require.Zero(s.t, s.server.wait())
	} else {
		s.server.signal("KILL") // at the end of the grace period
	}
	require.Zero(s.t, s.sidecar.signal("TERM"))
}

// crash kills both containers when the repository has the last commit.
func (s *site) crash() {
	s.t.Helper()
	await(s.t, "the repository has "+s.last, func() bool {
		require.False(s.t, s.sidecar.hasEnded())
		out, err := s.sidecar.exec("zodbrepl", "recover", "-o", "/tmp/copy.fs", "--no-blobs").CombinedOutput()
		return err == nil && strings.Contains(string(out), s.last)
	})
	s.sidecar.signal("KILL")
	s.server.signal("KILL")
}

// requireHealthy waits until check is OK, and requires a single chain in the repository.
func (s *site) requireHealthy() {
	s.t.Helper()
	var check action
	check.Exec.Command = []string{"zodbrepl", "check"}
	s.sidecar.awaitProbe(check)
	require.Len(s.t, s.fullBackups(), 1)
}

func (s *site) fullBackups() []string {
	names, err := filepath.Glob(s.path("backup/*.fsz"))
	require.NoError(s.t, err)
	return names
}
