//go:build interop

package cluster

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var logsIn = flag.String("cluster.logs", "", "keep the logs below this `directory`, also those of a test that passes")

// logs is a directory with what a cluster has logged. All files have the time of one clock.
type logs struct {
	dir            string
	rounds, client *os.File
}

// newLogs makes the directory. It outlives a test that fails.
func newLogs(t *testing.T) *logs {
	t.Helper()
	if *logsIn != "" {
		require.NoError(t, os.MkdirAll(*logsIn, 0o755))
	}
	dir, err := os.MkdirTemp(*logsIn, t.Name()+"-")
	require.NoError(t, err)
	t.Cleanup(func() {
		if t.Failed() || *logsIn != "" {
			t.Logf("the logs are in %s", dir)
			return
		}
		assert.NoError(t, os.RemoveAll(dir))
	})
	create := func(name string) *os.File {
		f, err := os.OpenFile(filepath.Join(dir, name), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
		require.NoError(t, err)
		t.Cleanup(func() { _ = f.Close() })
		return f
	}
	return &logs{dir: dir, rounds: create("rounds.log"), client: create("client.log")}
}

// logf logs what the test does.
func (s *site) logf(format string, args ...any) {
	s.t.Helper()
	line := now() + " " + fmt.Sprintf(format, args...)
	s.t.Log(line)
	fmt.Fprintln(s.logs.rounds, line)
}

// journal returns the host's journal of all boots, also while the host is off. args are those of journalctl.
func (h *host) journal(args ...string) ([]byte, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return exec.Command("journalctl", append([]string{"--directory", h.Path("/var/log/journal"), "--quiet",
		"--output", "short-precise"}, args...)...).Output()
}

// saveLogs copies the journals, and the logs of Pacemaker and of the agent, out of the machines.
func (s *site) saveLogs() {
	for _, h := range s.hosts {
		b, err := h.journal()
		assert.NoError(s.t, err, "the journal of %s", h.Name)
		assert.NoError(s.t, os.WriteFile(filepath.Join(s.logs.dir, h.Name+".journal"), b, 0o644))
		for _, path := range []string{"/var/log/pacemaker/pacemaker.log", "/var/log/zodbrepl-zodb.log"} {
			if b, err := os.ReadFile(h.Path(path)); err == nil {
				assert.NoError(s.t, os.WriteFile(filepath.Join(s.logs.dir, h.Name+"."+filepath.Base(path)), b, 0o644))
			}
		}
	}
}
