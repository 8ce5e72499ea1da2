package sftp_test

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/blob"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/transport/sftp"
	"zodbrepl/transport/ssh"
)

// channels is the number that the target opens at most.
const channels = 3

// Where a round trip takes long, a large file goes through several channels, if the server allows it. The order of the
// writes and a broken connection do not change the file that arrives.
func TestALargeFileWhereARoundTripTakesLong(t *testing.T) {
	content := make([]byte, testkit.Size(8<<20, 14<<20)) // no smaller file gets several channels
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	for _, c := range []struct {
		name     string
		o        sshtest.Options
		limit    int64
		cut      bool
		channels int
	}{
		{"as OpenSSH has it", sshtest.Options{}, 0, false, channels},
		{"with writes in another order", sshtest.Options{Rule: sshtest.Reordered(5)}, 0, false, channels},
		{"cut in the middle", sshtest.Options{}, 0, true, 2 * channels},
		{"to a server that allows one session", sshtest.Options{MaxSessions: 1}, 0, false, 1},
		{"to a server that allows two", sshtest.Options{MaxSessions: 2}, 0, false, 2},
		{"to ProFTPD", sshtest.Options{Software: "mod_sftp"}, 0, false, 1},
		{"with a limit of its own", sshtest.Options{}, 64 << 20, false, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.o.Rule == nil && c.channels == channels || c.o.MaxSessions == 1 {
				testkit.Long(t, "each case sends megabytes, and another one has several channels or a refused one")
			}
			h, home := sshtest.StartTrusted(t, c.o)
			p := sshtest.NewProxy(t, h.Addr)
			home.TrustAt(p.Addr, h)
			p.Delay(4 * time.Millisecond)
			target := sftp.New(remote(t, p.Addr, h.Dir), ssh.Options{Timing: hurried, LimitRate: c.limit})
			if c.cut {
				p.CutAfter(testkit.Size[int64](5<<20, 9<<20))
			}
			_, err := target.Put(t.Context(), "file", bytes.NewReader(content), int64(len(content)), nil)
			require.NoError(t, err)
			require.NoError(t, target.Publish(t.Context(), "file", "file"))
			got, err := os.ReadFile(filepath.Join(h.Dir, "file"))
			require.NoError(t, err)
			require.True(t, bytes.Equal(content, got))
			if !c.cut {
				require.Eventually(t, func() bool { return connections(h) == c.channels }, time.Minute,
					time.Millisecond)
			}
			require.LessOrEqual(t, connections(h), c.channels)
			require.NoError(t, target.Close())
			h.AwaitIdle(t)
		})
	}
}

func TestAnotherServerThanOpenSSHGetsOneChannel(t *testing.T) {
	from, blobs := smallBlobs(t, 100)
	s := start(t, sshtest.Options{Software: "mod_sftp", OneAtATime: true})
	require.NoError(t, creator(t, s, 0).PutBlobs(t.Context(), blob.Each(blobs), from, nil))
	arrived(t, s, blobs)
	require.Equal(t, 1, connections(s))
}
