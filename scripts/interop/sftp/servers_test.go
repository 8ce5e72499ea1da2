//go:build interop

package sftp

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
)

// server is an SFTP server other than OpenSSH, on the loopback interface, with keys of its own.
type server struct {
	t          *testing.T
	base, addr string
	dir        string // what the client sees as /
	home       *sshtest.Home
}

func newServer(t *testing.T) *server {
	t.Helper()
	testkit.Long(t, "the server is installed only there")
	base, err := os.MkdirTemp("", "zodbrepl-interop-") // another account must be able to enter it
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(base) })
	require.NoError(t, os.Chmod(base, 0o755))
	s := &server{t, base, testkit.FreeAddress(t), filepath.Join(base, "served"), sshtest.MakeHome(t)}
	require.NoError(t, os.Mkdir(s.dir, 0o755))
	for _, key := range []string{s.path("host"), s.home.Path("id_ecdsa")} {
		run(t, "ssh-keygen", "-q", "-t", "ecdsa", "-m", "PEM", "-N", "", "-f", key)
	}
	public, err := os.ReadFile(s.path("host.pub"))
	require.NoError(t, err)
	s.home.Append("known_hosts", "["+strings.Replace(s.addr, ":", "]:", 1)+" "+string(public))
	return s
}

func (s *server) path(name string) string { return filepath.Join(s.base, name) }

func (s *server) url() string { return "sftp://zope@" + s.addr + "/" }

// start runs the server until the test ends.
func (s *server) start(name string, args ...string) {
	s.t.Helper()
	cmd := exec.Command(name, args...)
	cmd.Env = s.home.Env()
	require.NoError(s.t, cmd.Start(), "make interop FULL=1 installs it")
	s.t.Cleanup(func() {
		cmd.Process.Signal(syscall.SIGTERM)
		cmd.Wait()
	})
	until(s.t, name+" listens", func() bool {
		c, err := net.Dial("tcp", s.addr)
		if err == nil {
			c.Close()
		}
		return err == nil
	})
}

// startProFTPD starts ProFTPD with mod_sftp, and more lines in its configuration.
func startProFTPD(t *testing.T, lines ...string) *server {
	t.Helper()
	s := newServer(t)
	const id = 54321 // of an account that only the server knows
	require.NoError(t, os.Chown(s.dir, id, id))
	_, port, err := net.SplitHostPort(s.addr)
	require.NoError(t, err)
	config := append([]string{
		"LoadModule mod_sftp.c", "DefaultAddress 127.0.0.1", "SocketBindTight on", "UseIPv6 off", "Port " + port,
		"User nobody", "PidFile " + s.path("pid"), "ScoreboardFile " + s.path("scoreboard"),
		"SystemLog " + s.path("system.log"), "SFTPLog " + s.path("sftp.log"), "TransferLog none", "WtmpLog off",
		"DelayEngine off", "ControlsEngine off",
		"AuthOrder mod_auth_file.c", "AuthUserFile " + s.path("accounts"), "RequireValidShell off",
		"SFTPEngine on", "SFTPHostKey " + s.path("host"), "SFTPAuthMethods publickey",
		"SFTPAuthorizedUserKeys file:" + s.path("keys"), "DefaultRoot ~", "AllowOverwrite on",
	}, lines...)
	require.NoError(t, os.WriteFile(s.path("config"), []byte(strings.Join(config, "\n")+"\n"), 0o600))
	require.NoError(t, os.WriteFile(s.path("accounts"), fmt.Appendf(nil, "zope:*:%d:%d::%s:/bin/sh\n", id, id, s.dir),
		0o600))
	keys := run(t, "ssh-keygen", "-e", "-f", s.home.Path("id_ecdsa.pub"))
	require.NoError(t, os.WriteFile(s.path("keys"), []byte(keys), 0o644))
	s.start("proftpd", "--nodaemon", "--config", s.path("config"))
	return s
}

// ended returns how many connections ProFTPD has ended for a channel too many.
func (s *server) ended() int {
	log, err := os.ReadFile(s.path("sftp.log"))
	require.NoError(s.t, err)
	return strings.Count(string(log), "maximum number of channels")
}

// site is a master whose database has blobs.
type site struct {
	*master
	blobs string
	g     *fixtures.Grower
	last  filestorage.OID

	padding []byte // of each blob
}

func newSite(t *testing.T, h *sshtest.Home) *site {
	t.Helper()
	s := &site{master: newMaster(t, h), blobs: t.TempDir()}
	require.NoError(t, os.WriteFile(filepath.Join(s.blobs, ".layout"), []byte("bushy"), 0o644))
	var err error
	s.g, err = fixtures.Create(s.data, fixtures.Options{NoSync: true})
	require.NoError(t, err)
	t.Cleanup(func() { s.g.Close() })
	return s
}

// commitBlobs commits n new blobs in one transaction.
func (s *site) commitBlobs(n int) {
	s.t.Helper()
	txn := s.g.Begin("", "", nil)
	for range n {
		s.last++
		txn.Store(s.last, []byte("\x80\x03cZODB.blob\nBlob\nq\x00.\x80\x03N."))
		path := filepath.Join(s.blobs, filestorage.Bushy.Path(s.last, txn.TID()))
		require.NoError(s.t, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(s.t, os.WriteFile(path, append([]byte(path), s.padding...), 0o444))
	}
	require.NoError(s.t, txn.Vote())
	_, err := txn.Finish()
	require.NoError(s.t, err)
}

func (s *site) backupArgs(more ...string) []string {
	return append([]string{"backup", "-f", s.data, "--blobs", s.blobs, "-r", s.repo}, more...)
}

// ProFTPD completes a request that spans SSH packets with the next packet of any channel.
func TestProFTPDGetsEachRequestWhole(t *testing.T) {
	for name, line := range map[string]string{"by default": "", "under another name": `ServerIdent on "files"`,
		"with one channel": "SFTPMaxChannels 1"} {
		t.Run(name, func(t *testing.T) {
			s := startProFTPD(t, line)
			m := newSite(t, s.home)
			m.padding = testkit.Noise(60 << 10)
			m.commitBlobs(400)
			good(t, s.home, m.backupArgs()...)
			r := try(t, s.home, "ship", "-v", "-r", m.repo, "--target", s.url())
			require.Zero(t, r.code, r.stderr)
			require.NotContains(t, r.stderr, "the connection failed")
			require.Contains(t, r.stderr, "none for directories", "ProFTPD does not open a directory as a file")
			m.same(s.dir)
		})
	}
}

func TestALiveBackupStaysWithinTheChannelsOfProFTPD(t *testing.T) {
	s := startProFTPD(t)
	m := newSite(t, s.home)
	m.commitBlobs(1)
	backup := start(t, command(s.home, m.backupArgs("--live", "--increment-every", "1h", "--target", s.url())...))
	data, blobs := filepath.Join(t.TempDir(), "Data.fs"), t.TempDir()
	start(t, command(s.home, "watch", "--from", s.dir, "--data", data, "--blobs", blobs, "--interval", "1s"))
	for _, n := range []int{1, 1, 200, 200, 1} {
		until(t, "the standby has every commit", func() bool { return sameFile(m.data, data) })
		m.commitBlobs(n)
	}
	until(t, "the standby has every commit", func() bool { return sameFile(m.data, data) })
	require.NoError(t, backup.Process.Signal(syscall.SIGTERM))
	require.Zero(t, backup.wait().code)
	require.Zero(t, s.ended())
	m.same(s.dir)
}

// rclone offers hard links, and makes none.
func TestRcloneIsRefusedAndGetsNothing(t *testing.T) {
	s := newServer(t)
	s.start("rclone", "serve", "sftp", s.dir, "--addr", s.addr, "--key", s.path("host"), "--authorized-keys",
		s.home.Path("id_ecdsa.pub"))
	m := newSite(t, s.home)
	m.commitBlobs(300)
	good(t, s.home, m.backupArgs()...)
	r := try(t, s.home, "ship", "-r", m.repo, "--target", s.url())
	require.Equal(t, 1, r.code, r.stderr)
	left, err := os.ReadDir(s.dir)
	require.NoError(t, err)
	require.Empty(t, left)
	require.Contains(t, r.stderr, "cannot create a name exclusively")
	require.NotContains(t, r.stderr, "files that it received")
}
