package ssh

import (
	"bytes"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/crypto/ssh"

	"zodbrepl/internal/testing/sshtest"
)

// host is the other end of a connection. It can fall silent.
type host struct {
	net.Conn
	out    chan []byte // both ends of a net.Pipe would wait for the first word of the other
	silent atomic.Bool
}

func (h *host) Write(b []byte) (int, error) {
	h.out <- bytes.Clone(b)
	return len(b), nil
}

// serve lets everybody in, and answers nothing but keep-alives.
func (h *host) serve(t *testing.T, key ssh.Signer) {
	config := &ssh.ServerConfig{NoClientAuth: true}
	config.AddHostKey(key)
	go func() {
		_, _, requests, err := ssh.NewServerConn(h, config)
		if err != nil {
			t.Error(err)
			return
		}
		ssh.DiscardRequests(requests)
	}()
	for {
		select {
		case b := <-h.out:
			if !h.silent.Load() {
				_, _ = h.Conn.Write(b)
			}
		case <-t.Context().Done():
			return
		}
	}
}

// A connection on which nothing is asked stays up as long as the host answers, and ends when it falls silent. In a
// bubble of synctest no machine is too busy to answer in time.
func TestAnIdleConnectionEndsWhenTheHostFallsSilent(t *testing.T) {
	key := sshtest.NewKey(t, "ed25519").Signer
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		h, conn := &host{Conn: far, out: make(chan []byte, 100)}, &meteredConn{Conn: near}
		go h.serve(t, key)
		c, channels, requests, err := ssh.NewClientConn(conn, "", &ssh.ClientConfig{
			HostKeyCallback: ssh.InsecureIgnoreHostKey()})
		require.NoError(t, err)
		l := &link{client: ssh.NewClient(c, channels, requests), conn: conn, alive: 15 * time.Second}
		defer l.client.Close()
		dead := make(chan error, 1)
		go l.KeepAlive(t.Context(), func(err error) {
			select {
			case dead <- err:
			default:
			}
		})
		time.Sleep(time.Hour)
		require.Empty(t, dead, "the host answers")
		h.silent.Store(true)
		begun := time.Now()
		require.ErrorContains(t, <-dead, "a keep-alive timed out")
		require.LessOrEqual(t, time.Since(begun), 3*l.alive)
	})
}
