//go:build interop

package sftp

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAPreflightFindsThatTheNextFullHasNoRoom(t *testing.T) {
	t.Parallel()
	s := startSSHD(t, sshdOptions{chroot: true, small: "4m"})
	m := newMaster(t, s.home())
	preflight := func(code int, sees string) {
		t.Helper()
		r := try(t, m.h, "check", "--preflight", "--min-free", "1", "-f", m.data, "-r", m.repo, "--target", s.URL())
		require.Equal(t, code, r.code, r.stdout)
		require.Contains(t, r.stdout, sees)
		require.Empty(t, files(t, s.Dir))
	}
	run(t, "chgrp", "nogroup", s.Dir)
	m.backup(1, 1000)
	preflight(0, s.URL()+" can be written and read")
	m.backup(20, 250_000)
	preflight(2, "but the next full backup may need")
}
