package sftp_test

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/transport/sftp"
	"zodbrepl/transport/ssh"
)

// A server that keeps the line busy, and brings nothing: no call waits for it for ever, or fills the memory.
func TestAServerThatIsBusyInVainEndsInAnError(t *testing.T) {
	read := func(ctx context.Context, target *sftp.Target) error {
		f, err := target.Open(ctx, "file")
		if err != nil {
			return err
		}
		defer f.Close()
		_, err = io.Copy(io.Discard, f)
		return err
	}
	list := func(ctx context.Context, target *sftp.Target) error { _, err := target.List(ctx, ""); return err }
	for _, c := range []struct {
		name string
		rule sshtest.Rule
		call func(context.Context, *sftp.Target) error
		says []string
	}{
		{"names without end", sshtest.When(sshtest.Endless, "readdir"), list, []string{"is too long", "48 MiB"}},
		{"a name that trickles", sshtest.When(sshtest.Trickle, "readdir"), list,
			[]string{"timed out after 1s: data arrives"}},
		{"reads that bring nothing", sshtest.When(sshtest.Empty, "read"), read,
			[]string{"reading file", "timed out after 1s: data arrives"}},
		{"a byte from time to time", sshtest.When(sshtest.Trickle, "read"), read,
			[]string{"reading file", "timed out after 1s: data arrives"}},
		{"a size of 2^62", sshtest.When(sshtest.Size(1<<62), "lstat", "fstat"), read,
			[]string{"/file", "4611686018427387904 bytes", "ends at 7"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			timing := hurried
			if strings.Contains(c.says[len(c.says)-1], "after 1s") {
				testkit.Long(t, "it waits in real time for what TestEachTimeoutEndsACallOnTime simulates")
				timing.Flush = time.Second
			}
			s, _ := sshtest.StartTrusted(t, sshtest.Options{Rule: c.rule})
			require.NoError(t, os.WriteFile(filepath.Join(s.Dir, "file"), []byte("content"), 0o644))
			target := open(t, s, ssh.Options{Timing: timing, Patience: noPatience})
			ctx, cancel := context.WithTimeout(t.Context(), sshtest.Watchdog)
			defer cancel()
			err := c.call(ctx, target)
			require.Error(t, err)
			require.NotErrorIs(t, err, context.DeadlineExceeded)
			for _, says := range c.says {
				require.ErrorContains(t, err, says)
			}
			require.NotEmpty(t, fault.Next(err))
		})
	}
}
