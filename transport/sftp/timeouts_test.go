package sftp

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/transport/ssh"
)

// In simulated time, a call ends at its timeout, and not before.
func TestEachTimeoutEndsACallOnTime(t *testing.T) {
	const oneWay = 10 * time.Millisecond
	timing := ssh.Timing{Stall: time.Second, Flush: 4 * time.Second}
	read := func(ctx context.Context, target *Target) error {
		_, err := target.Tail(ctx, "file", 0) // the reader of Open would connect again
		return err
	}
	list := func(ctx context.Context, target *Target) error { _, err := target.List(ctx, ""); return err }
	create := func(ctx context.Context, target *Target) error { return target.Create(ctx, "new", []byte("content")) }
	for _, c := range []struct {
		name  string
		rule  sshtest.Rule
		call  func(context.Context, *Target) error
		takes time.Duration
		says  string // "": the call succeeds
	}{
		{"an unresponsive server", sshtest.When(sshtest.Hang, "readdir"), list, timing.Stall,
			"after 1s without a response"},
		{"a write without an answer", sshtest.When(sshtest.Drop, "write"), create, timing.Stall,
			"after 1s without a response"},
		{"an fsync without an answer", sshtest.When(sshtest.Drop, "fsync"), create, timing.Flush,
			"timed out after 4s"},
		{"a slow fsync is waited for", sshtest.Once(1, sshtest.When(sshtest.Late(3*timing.Stall), "fsync")), create,
			3 * timing.Stall, ""},
		{"a name that trickles", sshtest.When(sshtest.Trickle, "readdir"), list, timing.Flush,
			"timed out after 4s: data arrives"},
		{"reads that return nothing", sshtest.When(sshtest.Empty, "read"), read, timing.Flush,
			"reading file: timed out after 4s: data arrives"},
		{"a read that trickles", sshtest.When(sshtest.Trickle, "read"), read, timing.Flush,
			"reading file: timed out after 4s: data arrives"},
	} {
		t.Run(c.name, func(t *testing.T) {
			server := sshtest.Start(t, sshtest.Options{Dir: t.TempDir(), Rule: c.rule})
			require.NoError(t, os.WriteFile(filepath.Join(server.Dir, "file"), []byte("content"), 0o644))
			synctest.Test(t, func(t *testing.T) {
				target := simulated(t, server, oneWay, timing)
				begun := time.Now()
				err := c.call(t.Context(), target)
				require.WithinRange(t, time.Now(), begun.Add(c.takes), begun.Add(c.takes+timing.Stall/2), "%v", err)
				if c.says == "" {
					require.NoError(t, err)
					return
				}
				require.ErrorIs(t, err, fault.Unreachable)
				require.ErrorContains(t, err, c.says)
				require.NotEmpty(t, fault.Next(err))
			})
		})
	}
}

// A login shell may take seconds to start SFTP, and Options.Command connects only then.
func TestAServerThatIsSlowToStartSFTPIsWaitedFor(t *testing.T) {
	timing := ssh.Options{}.WithDefaults().Timing
	late := sshtest.Late(timing.Handshake - time.Second)
	server := sshtest.Start(t, sshtest.Options{Dir: t.TempDir(), Rule: sshtest.When(late, "init")})
	synctest.Test(t, func(t *testing.T) {
		_, err := simulated(t, server, time.Millisecond, timing).List(t.Context(), "")
		require.NoError(t, err)
	})
}
