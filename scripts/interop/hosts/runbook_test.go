//go:build interop

package hosts

import (
	"fmt"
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

// follow does one step. A command that says nothing of its exit code ends with 0; one that only looks is repeated
// until what it should show is there.
func (s *site) follow(step runbook.Step) {
	s.t.Helper()
	command := s.fill(step)
	code, sees := 0, step.Sees
	if len(sees) > 0 && strings.HasPrefix(sees[0], "exit code ") {
		_, err := fmt.Sscanf(sees[0], "exit code %d", &code)
		require.NoError(s.t, err)
		sees = sees[1:]
	}
	if strings.HasPrefix(command, "zodbrepl watch ") && !strings.Contains(command, "--once") {
		s.hosts[step.Host].start("/bin/sh", "-c", "exec "+command) // the operator leaves it running
		return
	}
	looks := strings.HasPrefix(command, "zodbrepl status") || strings.HasPrefix(command, "curl")
	for deadline := time.Now().Add(patience); ; time.Sleep(100 * time.Millisecond) {
		r := s.sh(step.Host, step.User, command)
		missing := ""
		for _, want := range sees {
			if !runbook.Seen(r.stdout, want) {
				missing = want
			}
		}
		if r.code == code && missing == "" {
			return
		}
		if looks && time.Now().Before(deadline) {
			continue
		}
		require.Fail(s.t, "the runbook does not work", "%s:%d, %s on %s: %s\nexit code %d, not %d; not seen: %q\n%s",
			step.Page, step.Line, step.User, step.Host, command, r.code, code, missing, r.stdout)
	}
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
