package sftp_test

import (
	"cmp"
	"net"
	"path"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/transport/sftp"
	"zodbrepl/transport/ssh"
)

// hurried has short pauses between attempts, and timeouts that only end a hang.
var hurried = ssh.Timing{Dial: sshtest.Watchdog, Handshake: sshtest.Watchdog, Stall: sshtest.Watchdog,
	Flush: sshtest.Watchdog, Sync: sshtest.Watchdog, Alive: sshtest.Watchdog, Grace: sshtest.Watchdog,
	Pause: time.Millisecond, MaxPause: 5 * time.Millisecond}

// noPatience lets no call try again.
const noPatience = time.Nanosecond

// remote returns a directory at an address.
func remote(t *testing.T, addr, dir string) sftp.Remote {
	t.Helper()
	host, port, err := net.SplitHostPort(addr)
	require.NoError(t, err)
	return sftp.Remote{User: sshtest.User, Host: host, Port: port, Path: dir}
}

// open returns the target of the served directory, or of one below it. It is closed with the test.
func open(t *testing.T, s *sshtest.Server, o ssh.Options, sub ...string) *sftp.Target {
	t.Helper()
	dir := s.Dir
	if s.Chroot {
		dir = "/"
	}
	o.Patience = cmp.Or(o.Patience, sshtest.Watchdog)
	target := sftp.New(remote(t, s.Addr, path.Join(append([]string{dir}, sub...)...)), o)
	t.Cleanup(func() { target.Close() })
	return target
}

// requests counts the requests of each kind that the server has had.
func requests(s *sshtest.Server) map[string]int {
	count := make(map[string]int)
	for _, r := range s.Requests() {
		count[r.Op]++
	}
	return count
}

// connections returns the number of SFTP clients that the server has had, one for each channel.
func connections(s *sshtest.Server) (n int) { return requests(s)["init"] }
