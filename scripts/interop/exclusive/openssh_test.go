//go:build interop

package exclusive

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/scripts/interop/userspace"
)

// openSSH starts OpenSSH's server for SFTP, which Debian installs there. without names extensions that it hides.
func openSSH(t *testing.T, without string) string {
	t.Helper()
	const server = "/usr/lib/openssh/sftp-server"
	require.FileExists(t, server, "scripts/debian.sh sshd:openssh-server installs it")
	if without != "" {
		without = " -P " + without
	}
	return fmt.Sprintf("sh -c 'exec %s%s'", server, without)
}

func url(dir string) string { return "sftp://localhost" + dir }

func TestOpenSSHCreatesExclusively(t *testing.T) {
	for _, without := range []string{"", "hardlink"} {
		t.Run("without "+without, func(t *testing.T) {
			dir, _ := kernels(testkit.Size(tmpfs, ext4))(t).repository(t)
			race(t, url(dir), openSSH(t, without), dir, testkit.Size(shortRounds, rounds))
		})
	}
}

// With hardlink@openssh.com a server says that its disk has no links. Its plain rename looks first and renames then:
// that it is exclusive cannot be proven, so it is not used.
func TestOpenSSHOnAFileSystemWithoutHardLinksIsRefused(t *testing.T) {
	dir, behind := inUserSpace(t, userspace.NoHardLinks).repository(t)
	p, err := open(url(dir), openSSH(t, ""))
	require.NoError(t, err)
	defer p.Close()
	for _, err := range []error{backend.ProveExclusive(t.Context(), p), p.Create(t.Context(), entryName(1), nil)} {
		require.ErrorIs(t, err, backend.ErrNotExclusive)
		require.ErrorContains(t, err, "no hard links")
		require.ErrorContains(t, err, p.String())
		require.NotEmpty(t, fault.Next(err))
	}
	entries, err := os.ReadDir(filepath.Join(behind, "log"))
	require.NoError(t, err)
	require.Empty(t, entries)
}
