package sftp_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/transport/ssh"
)

// Of the writes under way when a disk fills up, a later one may have got the last room.
func TestAFullDiskLeavesNoHole(t *testing.T) {
	const full = 10 * 32 << 10
	h, _ := sshtest.StartTrusted(t, sshtest.Options{Rule: func(r sshtest.Request) sshtest.Verdict {
		switch {
		case r.Op != "write" || r.Offset < full:
			return sshtest.Pass
		case r.Offset == full+32<<10:
			return sshtest.Short(100)
		}
		return sshtest.Short(0)
	}})
	target, content := open(t, h, ssh.Options{Timing: hurried}), bytes.Repeat([]byte("not zeros "), 100_000)
	_, err := target.Put(t.Context(), "file", bytes.NewReader(content), int64(len(content)), nil)
	require.Error(t, err)
	fi, err := os.Stat(filepath.Join(h.Dir, "file.tmp"))
	require.NoError(t, err)
	require.LessOrEqual(t, fi.Size(), int64(full))
	h.SetRule(nil)
	sent, err := target.Put(t.Context(), "file", bytes.NewReader(content), int64(len(content)), nil)
	require.NoError(t, err)
	require.Equal(t, int64(len(content))-fi.Size(), sent, "only the rest is sent")
}

// A put resumes after a broken connection. In between, a power failure of the server may lose everything that it had
// not made durable: the bytes that were just written, and bytes of an earlier attempt that were only read back.
func TestAPutDoesNotTrustWhatAServerMayHaveLost(t *testing.T) {
	for _, c := range []struct {
		name    string
		without []string
		cuts    int
	}{
		{"bytes that were just written", nil, 1},
		{"bytes that were just written, to a server that cannot make them durable", []string{"fsync@openssh.com"}, 1},
		{"bytes that were read back", nil, 2},
		{"bytes that were read back, from a server that cannot make them durable", []string{"fsync@openssh.com"}, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			h, _ := sshtest.StartTrusted(t, sshtest.Options{Without: c.without, OneAtATime: true})
			content := bytes.Repeat([]byte("not zeros "), testkit.Size(200_000, 300_000))
			path := filepath.Join(h.Dir, "file.tmp")
			attempts, writes, connected, lost := 0, 0, true, false
			h.SetRule(func(r sshtest.Request) sshtest.Verdict {
				switch r.Op {
				case "init":
					connected = true
				case "open":
					if !connected {
						break
					}
					connected = false
					if attempts, writes = attempts+1, 0; attempts == c.cuts+1 {
						b, err := os.ReadFile(path)
						lost = err == nil && len(b) > 500_000
						clear(b[min(100_000, len(b)):min(400_000, len(b))])
						if err := os.WriteFile(path, b, 0o644); err != nil {
							t.Error(err)
						}
					}
				case "write":
					if writes++; attempts <= c.cuts && writes == 30 {
						return sshtest.CutBefore
					}
				}
				return sshtest.Pass
			})
			target := open(t, h, ssh.Options{Timing: hurried})
			_, err := target.Put(t.Context(), "file", bytes.NewReader(content), int64(len(content)), nil)
			require.NoError(t, err)
			require.True(t, lost, "hardly a byte had arrived")
			require.NoError(t, target.Publish(t.Context(), "file", "file"))
			got, err := os.ReadFile(filepath.Join(h.Dir, "file"))
			require.NoError(t, err)
			require.True(t, bytes.Equal(content, got), "zeros were published")
		})
	}
}
