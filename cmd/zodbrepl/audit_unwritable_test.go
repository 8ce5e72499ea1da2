package main

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// readOnlySite is one whose user cannot write beside Data.fs.
type readOnlySite struct {
	*accounts
	data string
	env  []string
}

func newReadOnlySite(t *testing.T) *readOnlySite {
	s := &readOnlySite{accounts: newAccounts(t, 0o022), data: "one/Data.fs"}
	require.NoError(t, os.Chown(s.path("one"), 0, 0))
	return s
}

func (s *readOnlySite) run(code int, line string) string {
	s.Helper()
	cmd := s.command(s.Context(), zope, line+" -f "+s.data+" -r one/repo")
	cmd.Env = append(cmd.Env, s.env...)
	out, _ := cmd.CombinedOutput()
	require.Equal(s, code, cmd.ProcessState.ExitCode(), "%s: %s", line, out)
	return string(out)
}

func (s *readOnlySite) replace(dir string) {
	dir = s.path(dir)
	require.NoError(s, errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o755), os.Chown(dir, zope, zope)))
}

func (s *readOnlySite) acceptEmptied() {
	s.Helper()
	require.Contains(s, s.run(1, "check"), "this warning ends")
	require.NoError(s, os.Remove(s.path("one/repo/hints/audit-own.healed")))
	s.run(0, "backup")
	s.run(0, "check")
}

func TestTheStateDirectoryRecordsTheCopiesOfAReadOnlyDatabase(t *testing.T) {
	for _, variable := range []string{"HOME", "XDG_STATE_HOME"} {
		t.Run(variable, func(t *testing.T) {
			s := newReadOnlySite(t)
			s.env = []string{variable + "=" + s.path("two")}
			require.Empty(t, s.run(0, "backup --target two/repo"))
			require.NotContains(t, s.run(0, "check"), "unnoticed")
			s.replace("one/repo")
			s.replace("two/repo")
			s.run(0, "backup --target two/repo")
			said := s.run(1, "check --target two/repo")
			require.Contains(t, said, "one/repo had lost its backups")
			require.Contains(t, said, "two/repo was empty at")
		})
	}
}

func TestAHostWithoutAnyRecordSaysSoAndMarksItsRepository(t *testing.T) {
	s := newReadOnlySite(t)
	require.Contains(t, s.run(0, "check --preflight"), "XDG_STATE_HOME")
	require.Empty(t, s.run(0, "backup"))
	require.Contains(t, s.run(0, "check"), "may go unnoticed")
	require.Contains(t, s.run(0, "status"), "XDG_STATE_HOME")
	require.Contains(t, s.run(0, "status --json"), `"is_unrecorded": true`)
	if err := unix.Setxattr(s.dir, "user.probe", []byte("1"), 0); err != nil {
		require.ErrorIs(t, err, unix.ENOTSUP)
		t.Skip("the rest needs extended attributes: ", err)
	}
	require.NoError(t, os.RemoveAll(s.path("one/repo/hints")))
	require.Contains(t, s.run(0, "check"), "may go unnoticed", "a live backup audits only after a minute")
	files, _ := filepath.Glob(s.path("one/repo/*"))
	for _, f := range files {
		require.NoError(t, os.RemoveAll(f))
	}
	require.Contains(t, s.run(2, "check"), "had backups, and is empty")
	s.run(0, "backup")
	s.acceptEmptied()
}

func TestAnEmptiedTargetIsNotFilledUnaskedWithoutItsWarning(t *testing.T) {
	s := newReadOnlySite(t)
	s.env = []string{"HOME=" + s.path("two")}
	s.run(0, "backup --target two/repo")
	s.replace("two/repo")
	require.NoError(t, os.Chmod(s.path("one/repo/hints"), 0o555))
	step := stepIn(t, s.run(1, "backup --target two/repo"), "ship")
	require.NoDirExists(t, s.path("two/repo/log"))
	s.run(2, "check --target two/repo")
	out, err := s.command(t.Context(), zope, step).CombinedOutput()
	require.NoError(t, err, "%s: %s", step, out)
	require.DirExists(t, s.path("two/repo/log"))
}

func TestTheStateDirectoryShowsALossThatAnotherUserHasCoveredUp(t *testing.T) {
	s := newReadOnlySite(t)
	s.env = []string{"HOME=" + s.path("two")}
	s.run(0, "backup")
	require.NoError(t, os.Rename(s.path("one/repo"), s.path("rotated")))
	s.replace("one/repo")
	time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second))) // entries have whole seconds
	require.NoError(t, s.command(t.Context(), 0, "backup -f one/Data.fs -r one/repo").Run())
	s.run(0, "backup")
	s.acceptEmptied()
	require.NoError(t, errors.Join(os.RemoveAll(s.path("one/repo")), os.Rename(s.path("rotated"), s.path("one/repo"))))
	s.run(0, "backup")
	s.run(0, "check")
}

func TestTheStateDirectoryKnowsADatabaseThatHasMoved(t *testing.T) {
	s := newReadOnlySite(t)
	s.env = []string{"HOME=" + s.path("two")}
	s.run(0, "backup")
	s.replace("one/repo")
	s.data = "Data.fs"
	require.NoError(t, os.Rename(s.path("one/Data.fs"), s.path(s.data)))
	s.run(0, "backup")
	s.acceptEmptied()
}
