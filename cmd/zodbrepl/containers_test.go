package main

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

const (
	volumeGroup = 54321
	// The commands that start a program as in a container.
	withoutCapabilities = "setpriv --bounding-set -all --inh-caps -all"
	onlyCapChown        = "setpriv --bounding-set -all,+chown --inh-caps -all"
	unmappedGroup       = "setpriv --reuid 12345 --regid 12345 --clear-groups unshare -Uc"
	unmappedOwner       = "setpriv --reuid 12346 --regid 12346 --clear-groups unshare -Ur"
)

// container runs commands on volumes of zope that everybody may write to.
type container struct {
	*accounts
	prefix []string
}

func newContainer(t *testing.T, prefix string) container {
	c := container{newAccounts(t, 0o022), strings.Fields(prefix)}
	if out, err := exec.Command(c.prefix[0], append(c.prefix[1:], "true")...).CombinedOutput(); err != nil {
		require.Empty(t, os.Getenv("TEST_NAMESPACES"), "TEST_NAMESPACES is set: %s", out)
		t.Skipf("this host has no such containers: %s", out)
	}
	for _, name := range []string{"one", "two", "one/repo", "two/repo", "one/Data.fs"} {
		require.NoError(t, os.Chown(c.path(name), zope, volumeGroup))
		require.NoError(t, os.Chmod(c.path(name), 0o777))
	}
	return c
}

// must runs a command that must succeed, and returns its output.
func (c container) must(line string) string {
	c.Helper()
	cmd := exec.Command(c.prefix[0], append(c.prefix[1:], strings.Fields(c.binary+" "+line)...)...)
	cmd.Dir = c.dir
	out, err := cmd.CombinedOutput()
	require.NoError(c, err, "%s: %s", line, out)
	return string(out)
}

func TestCommandsWorkWhereNoChownIsPossible(t *testing.T) {
	t.Parallel()
	for _, prefix := range []string{withoutCapabilities, unmappedGroup, unmappedOwner} {
		t.Run(prefix, func(t *testing.T) {
			t.Parallel()
			c := newContainer(t, prefix)
			require.NoError(t, os.Mkdir(c.path("one/blobs"), 0o755))
			for _, line := range []string{"backup -f one/Data.fs --blobs one/blobs -r one/repo --target two/repo",
				"watch --once --from two/repo -f two/Data.fs --blobs two/blobs", "promote -f two/Data.fs",
				"backup -f two/Data.fs -r two/repo --target one/repo", "index -f one/Data.fs",
				"rejoin -f one/Data.fs --from one/repo", "watch --once -f one/Data.fs --from one/repo",
				"recover -r one/repo -o two/new.fs --blobs two/new.blobs"} {
				c.must(line)
			}
			require.True(t, same(t, c.path("one/Data.fs"), c.path("two/new.fs")))
		})
	}
}

func TestAFileThatTheServerCannotUseIsReported(t *testing.T) {
	t.Parallel()
	const warning = "cannot give new files their owner or group"
	for _, c := range []struct {
		name, prefix string
		mode         os.FileMode // of the Data.fs that is replaced
		owner        uint32      // of the new one
		warns        bool
	}{
		{"root without CAP_CHOWN", withoutCapabilities, 0o646, 0, false},
		{"the same, and the group loses its rights", withoutCapabilities, 0o664, 0, true},
		{"another user", "setpriv --reuid 12346 --regid 12346 --clear-groups", 0o644, 12346, true},
		{"another user of the group", "setpriv --reuid 12346 --regid 12346 --groups 54321", 0o660, 12346, false},
		{"root that is in the group", withoutCapabilities + " --groups 54321", 0o660, 0, false},
		{"root with CAP_CHOWN alone", onlyCapChown + " --groups 54321", 0o660, zope, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := newContainer(t, c.prefix)
			s.must("backup --no-blobs -f one/Data.fs -r one/repo")
			require.NoError(t, os.Chmod(s.path("one/Data.fs"), c.mode))
			require.NoError(t, os.WriteFile(s.path("one/Data.fs"), []byte("destroyed"), 0))
			if c.owner == zope { // it cannot read what it has given away
				require.NoError(t, exec.Command("chmod", "-R", "a+rX", s.path("one/repo")).Run())
			}
			out := s.must("recover --discard -r one/repo -o " + s.path("one/Data.fs"))
			var st unix.Stat_t
			require.NoError(t, unix.Stat(s.path("one/Data.fs"), &st))
			require.Equal(t, c.owner, st.Uid)
			require.Equal(t, map[bool]int{true: 1}[c.warns], strings.Count(out, warning), out)
			if c.warns {
				_, step, _ := strings.Cut(out, warning)
				step, _, _ = strings.Cut(step, "\"\n")
				typeStep(t, step, "chown")
			}
			server := exec.Command("sh", "-c", "exec 3<>one/Data.fs")
			server.Dir = s.dir
			server.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: zope, Gid: volumeGroup}}
			require.NoError(t, server.Run(), out)
		})
	}
}
