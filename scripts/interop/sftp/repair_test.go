//go:build interop

package sftp

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/restore/restoretest"
)

func TestRepairsGoBothWays(t *testing.T) {
	t.Parallel()
	s := startSSHD(t, sshdOptions{})
	h := s.home()
	m := newMaster(t, h)
	target := filepath.Join(s.Dir, "target")
	require.NoError(t, os.Mkdir(target, 0o755))
	s.give(target)
	m.backup(6, 250_000, "--target", s.URL("target"))
	m.backup(2, 2000, "--target", s.URL("target"))
	damage := func(dir string) {
		fulls, err := filepath.Glob(filepath.Join(dir, "*.fs"))
		require.NoError(t, err)
		restoretest.Overwrite(t, fulls[0], 8192, make([]byte, 4096))
	}
	data := restoretest.Read(t, m.data)
	damage(filepath.Dir(m.data))
	damage(m.repo)
	require.Equal(t, 4, try(t, h, "verify", "-f", m.data, "-r", s.URL("target")).code)
	good(t, h, "repair", "-f", m.data, "-r", m.repo, "--from", s.URL("target"))
	restoretest.RequireSame(t, data, restoretest.Read(t, m.data))
	good(t, h, "repair", "-r", m.repo, "--from", s.URL("target"))
	m.same(target)

	damage(target)
	require.Equal(t, 4, try(t, h, "verify", "-r", s.URL("target")).code)
	require.Equal(t, 4, try(t, h, "ship", "-r", m.repo, "--target", s.URL("target")).code)
	good(t, h, "repair", "-r", s.URL("target"), "--from", m.repo)
	good(t, h, "ship", "-r", m.repo, "--target", s.URL("target"))
	m.same(target)
}
