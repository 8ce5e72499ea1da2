package main

import (
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// deadPipe returns a pipe whose reader has gone, or else has let it fill up.
func deadPipe(t *testing.T, isClosed bool) *os.File {
	r, w, err := os.Pipe()
	require.NoError(t, err)
	t.Cleanup(func() { r.Close(); w.Close() })
	size, err := unix.FcntlInt(w.Fd(), unix.F_SETPIPE_SZ, 4096)
	require.NoError(t, err)
	_, err = w.Write(make([]byte, size))
	require.NoError(t, err)
	if isClosed {
		require.NoError(t, r.Close())
	}
	return w
}

func TestAFullOrClosedLogPipeStopsNoBackup(t *testing.T) {
	t.Parallel()
	for name, isClosed := range map[string]bool{"full": false, "closed": true} {
		start := func(t *testing.T, args ...string) (h *servedHost, isShipped func() bool) {
			target, pipe := t.TempDir(), deadPipe(t, isClosed)
			h = newServedMaster(t, target)
			h.process = startChanged(t, func(c *exec.Cmd) { c.Env, c.Stdout, c.Stderr = h.env, pipe, pipe }, args...)
			return h, func() bool {
				code, _ := h.command("recover", "-r", target, "-o", h.path("copy.fs"))
				return code == 0 && same(t, h.data, h.path("copy.fs"))
			}
		}

		t.Run("the service with a "+name+" pipe", func(t *testing.T) {
			t.Parallel()
			h, isShipped := start(t, "run")
			require.Eventually(t, isShipped, patience, 250*time.Millisecond)
			require.NoError(t, h.Process.Signal(syscall.SIGHUP)) // as from a rotation of logs
			h.commit()
			h.end()
			require.True(t, isShipped(), "the last commit")
		})

		t.Run("one backup with a "+name+" pipe", func(t *testing.T) {
			t.Parallel()
			h, isShipped := start(t, "backup", "-v")
			until(t, "it ends", func() bool { return len(h.ended) > 0 })
			require.Equal(t, 1, h.ProcessState.ExitCode(), "its result is lost")
			require.True(t, isShipped())
		})
	}
}
