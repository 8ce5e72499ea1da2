package sftp_test

import (
	"errors"
	"io"
	"net"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	cryptossh "golang.org/x/crypto/ssh"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/transport/sftp"
	"zodbrepl/transport/ssh"
)

// letIn serves SSH and lets everybody in. serve gets each connection after the login.
func letIn(t *testing.T, serve func(*cryptossh.ServerConn, <-chan cryptossh.NewChannel)) (addr string,
	logins *atomic.Int64) {
	t.Helper()
	home, key := sshtest.NewHome(t), sshtest.NewKey(t, "ed25519")
	home.AddKey("id_ed25519", key)
	config := &cryptossh.ServerConfig{PublicKeyCallback: func(cryptossh.ConnMetadata, cryptossh.PublicKey) (
		*cryptossh.Permissions, error) {
		return nil, nil
	}}
	config.AddHostKey(key.Signer)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { l.Close() })
	home.Write("known_hosts", sshtest.KnownLine(l.Addr().String(), key.Signer.PublicKey()))
	logins = new(atomic.Int64)
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			conn, channels, requests, err := cryptossh.NewServerConn(c, config)
			if err != nil {
				continue
			}
			logins.Add(1)
			go cryptossh.DiscardRequests(requests)
			go serve(conn, channels)
		}
	}()
	return l.Addr().String(), logins
}

func TestALoginWithoutSFTPIsExplainedAndNotRepeated(t *testing.T) {
	// session accepts the subsystem, prints, and ends the channel alone.
	session := func(prints string) func(*cryptossh.ServerConn, <-chan cryptossh.NewChannel) {
		return func(_ *cryptossh.ServerConn, channels <-chan cryptossh.NewChannel) {
			for c := range channels {
				ch, requests, err := c.Accept()
				if err != nil {
					return
				}
				r := <-requests
				_ = r.Reply(true, nil)
				_, _ = io.WriteString(ch, prints)
				ch.Close()
			}
		}
	}
	for _, c := range []struct {
		name   string
		serve  func(*cryptossh.ServerConn, <-chan cryptossh.NewChannel)
		logins int
	}{
		{"a .bashrc that prints", session("Welcome to bms2\n"), 1},
		{"a ForceCommand that ends", session(""), 1},
		{"a ChrootDirectory that sshd refuses: the connection ends",
			func(conn *cryptossh.ServerConn, _ <-chan cryptossh.NewChannel) { conn.Close() }, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			addr, logins := letIn(t, c.serve)
			target := sftp.New(remote(t, addr, "/srv"), ssh.Options{Timing: hurried})
			defer target.Close()
			_, err := target.List(t.Context(), "")
			require.ErrorContains(t, err, "accepts the login, but SFTP does not start")
			require.False(t, errors.Is(err, fault.Unreachable))
			for _, cause := range []string{".bashrc", "ForceCommand", "ChrootDirectory"} {
				require.Contains(t, fault.Next(err), cause)
			}
			require.NotEmpty(t, fault.Kept(err))
			require.EqualValues(t, c.logins, logins.Load(), "it was tried again")
		})
	}
	t.Run("a .bashrc that prints, behind --ssh-command", func(t *testing.T) {
		sshtest.NewHome(t)
		target := sftp.New(remote(t, "127.0.0.1:1", "/srv"),
			ssh.Options{Timing: hurried, Command: "sh -c 'echo Last login >&2; echo Welcome to bms2; exec cat' sh"})
		defer target.Close()
		_, err := target.List(t.Context(), "")
		require.ErrorContains(t, err, "accepts the login, but SFTP does not start")
	})
}

// The host cannot be told from a line that breaks at that moment, so one more attempt is made.
func TestALineThatBreaksBeforeSFTPStartsIsTriedAgain(t *testing.T) {
	rule, happened := sshtest.OnceAt(1, sshtest.CutBefore, "init")
	s, _ := sshtest.StartTrusted(t, sshtest.Options{Rule: rule})
	_, err := open(t, s, ssh.Options{Timing: hurried}).List(t.Context(), "")
	require.NoError(t, err)
	require.True(t, happened.Load())
}
