package zeo

import (
	"bufio"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

const cannotListen = "cannot listen for ZEO clients; retrying"

// socketIn returns the options for a socket in a new directory. The path of t.TempDir can be too long for one.
func socketIn(t *testing.T) ListenOptions {
	dir, err := os.MkdirTemp("", "zeo")
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	return ListenOptions{Network: "unix", Address: filepath.Join(dir, "socket")}
}

func logged() (*Server, *lockedBuffer) {
	log := &lockedBuffer{}
	return &Server{Log: slog.New(slog.NewTextHandler(log, nil))}, log
}

func TestTheSocketOfAKilledServerIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := socketIn(t)
		dead, err := net.ListenUnix("unix", &net.UnixAddr{Name: o.Address})
		require.NoError(t, err)
		dead.SetUnlinkOnClose(false)
		require.NoError(t, dead.Close())

		s, log := logged()
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		l := s.listen(ctx, o)
		require.NotNil(t, l)
		require.NoError(t, l.Close())
		require.NotContains(t, log.String(), cannotListen)
	})
}

func TestAFileAtTheAddressStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := socketIn(t)
		require.NoError(t, os.WriteFile(o.Address, []byte("FS30"), 0o600))
		s, log := logged()
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		require.Nil(t, s.listen(ctx, o))
		require.Contains(t, log.String(), cannotListen)
		b, err := os.ReadFile(o.Address)
		require.NoError(t, err)
		require.Equal(t, "FS30", string(b))
	})
}

func TestAnAddressInUseIsReportedOnceAndRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := socketIn(t)
		other, err := net.Listen(o.Network, o.Address)
		require.NoError(t, err)
		defer other.Close()
		s, log := logged()
		listening := make(chan net.Listener, 1)
		go func() { listening <- s.listen(t.Context(), o) }()
		time.Sleep(3*listenRetry + time.Second)
		require.Empty(t, listening, "the socket of a running server is not replaced")
		require.Equal(t, 1, strings.Count(log.String(), cannotListen))

		require.NoError(t, other.Close())
		require.NoError(t, (<-listening).Close())
		require.Contains(t, log.String(), `"listening for ZEO clients" address=`+o.Address)
	})
}

func TestAServerWithTLSGreetsThroughIt(t *testing.T) {
	public, key, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{"zeo"},
		NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(nil, template, template, public, key)
	require.NoError(t, err)
	cert, err := x509.ParseCertificate(der)
	require.NoError(t, err)
	trusted := x509.NewCertPool()
	trusted.AddCert(cert)

	o := socketIn(t)
	o.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}
	s, _ := logged()
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- s.ListenAndServe(ctx, o) }()
	conn := tls.Client(dialWhenListening(t, o), &tls.Config{RootCAs: trusted, ServerName: "zeo"})
	hello, err := frame(bufio.NewReader(conn), nil, 16)
	require.NoError(t, err)
	require.Equal(t, protocol, string(hello))

	stop()
	require.NoError(t, <-ended)
	require.NoFileExists(t, o.Address)
}

func dialWhenListening(t *testing.T, o ListenOptions) (conn net.Conn) {
	require.Eventually(t, func() bool {
		var err error
		conn, err = net.Dial(o.Network, o.Address)
		return err == nil
	}, waitLimit, time.Millisecond)
	t.Cleanup(func() { conn.Close() })
	return conn
}
