//go:build interop

package sftp

import (
	"math/rand/v2"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/internal/testing/sshtest"
)

// TestCommitsArriveLive pushes each commit over a line with a delay, which is cut, and pulls it from there.
func TestCommitsArriveLive(t *testing.T) {
	t.Parallel()
	s := startSSHD(t, sshdOptions{})
	p := sshtest.NewProxy(t, s.Addr)
	h := s.home(p.Addr)
	m := newMaster(t, h)
	m.backup(3, 500)
	p.Delay(5 * time.Millisecond)
	backup := start(t, command(h, "backup", "--live", "--increment-every", "1h", "-f", m.data, "-r", m.repo,
		"--target",
		s.URLAt(p.Addr)))
	data := filepath.Join(t.TempDir(), "Data.fs")
	watch := start(t, command(h, "watch", "--from", s.URLAt(p.Addr), "--data", data, "--interval", "1s"))
	until(t, "the standby is what the master is", func() bool { return sameFile(m.data, data) })
	g, err := fixtures.Open(m.data, fixtures.Options{NoSync: true})
	require.NoError(t, err)
	defer g.Close()
	var took []time.Duration
	for i := range 20 {
		if i%7 == 6 {
			p.Cut()
		}
		_, err := g.CommitRandom(rand.New(rand.NewPCG(uint64(i), 1)), 3, 500)
		require.NoError(t, err)
		begun := time.Now()
		until(t, "the commit arrives", func() bool { return sameFile(m.data, data) })
		took = append(took, time.Since(begun))
	}
	t.Logf("a commit took %s (median) to the standby", median(took))
	require.NoError(t, backup.Process.Signal(syscall.SIGTERM))
	require.Zero(t, backup.wait().code)
	require.NoError(t, watch.Process.Signal(syscall.SIGTERM))
	require.Zero(t, watch.wait().code)
	m.same(s.Dir)
}
