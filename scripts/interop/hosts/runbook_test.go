//go:build interop

package hosts

import (
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/scripts/interop/runbook"
)

// try follows the runbook of a section. With names, pairs of them, other hosts play the parts: "bms1", "bms2" has on
// bms2 what is written of bms1.
func (s *site) try(heading string, names ...string) {
	s.t.Helper()
	parts := strings.NewReplacer(names...)
	for _, step := range runbook.Steps(s.t, root+"/docs/*.md", heading) {
		step.Host, step.Command = parts.Replace(step.Host), parts.Replace(step.Command)
		for i := range step.Sees {
			step.Sees[i] = parts.Replace(step.Sees[i])
		}
		s.follow(step)
	}
}

// follow does one step.
func (s *site) follow(step runbook.Step) {
	s.t.Helper()
	step.Command = s.fill(step)
	if strings.HasPrefix(step.Command, "zodbrepl watch ") && !strings.Contains(step.Command, "--once") {
		s.hosts[step.Host].start("/bin/sh", "-c", "exec "+step.Command) // the operator leaves it running
		return
	}
	step.Follow(s.t, patience, func() (int, string) {
		r := s.sh(step.Host, step.User, step.Command)
		return r.code, r.stdout
	})
}

var publicKey = regexp.MustCompile(`ssh-ed25519 AAAA\.\.\. zope@(\w+)`)

// fill returns the command with what the operator puts in: a moment, the tid of a saved file, a public key.
func (s *site) fill(step runbook.Step) string {
	s.t.Helper()
	command := strings.ReplaceAll(step.Command, "2024-03-01-10-30", time.Now().UTC().Format("2006-01-02-15-04-05"))
	if strings.Contains(command, "-TID") {
		found, err := filepath.Glob(s.path(step.Host, "srv/zeo/Data.fs.diverged-*.txt"))
		require.NoError(s.t, err)
		require.Len(s.t, found, 1)
		_, tid, _ := strings.Cut(strings.TrimSuffix(found[0], ".txt"), ".diverged-")
		command = strings.ReplaceAll(command, "-TID", "-"+tid)
	}
	return publicKey.ReplaceAllStringFunc(command, func(key string) string {
		found, err := filepath.Glob(s.path(publicKey.FindStringSubmatch(key)[1], "home/zope/.ssh/*.pub"))
		require.NoError(s.t, err)
		require.Len(s.t, found, 1)
		return strings.TrimSpace(bytesOf(s.t, found[0]))
	})
}
