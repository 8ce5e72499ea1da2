package web

import (
	"bufio"
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/crypto/bcrypt"

	"zodbrepl/internal/testing/testkit"
)

// site is a server with a page at /, and /healthz.
type site struct {
	*http.Server
	address string
	log     bytes.Buffer
}

func serve(t *testing.T, o Options, change ...func(*http.Server)) *site {
	t.Helper()
	mux := http.NewServeMux()
	for _, path := range []string{"/{$}", "/healthz"} {
		mux.HandleFunc("GET "+path, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "secret") })
	}
	s := &site{}
	o.Log = slog.New(slog.NewTextHandler(&s.log, nil))
	var err error
	s.Server, err = newServer(mux, o)
	require.NoError(t, err)
	s.ReadHeaderTimeout, s.ReadTimeout, s.WriteTimeout, s.IdleTimeout = 0, 0, 0, 0 // a client of a test may stall
	for _, c := range change {
		c(s.Server)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	s.address = l.Addr().String()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if s.TLSConfig != nil {
			_ = s.ServeTLS(l, "", "")
			return
		}
		_ = s.Serve(l)
	}()
	t.Cleanup(func() { s.Close(); <-ended })
	return s
}

// send sends bytes and returns the answer, until the server closes the connection.
func (s *site) send(t *testing.T, request string) string {
	t.Helper()
	c, err := net.Dial("tcp", s.address)
	require.NoError(t, err)
	defer c.Close()
	_, err = io.WriteString(c, request)
	require.NoError(t, err)
	b, _ := io.ReadAll(c)
	return string(b)
}

func TestOnlyReadingRequestsUnderANameOfTheServerAreAnswered(t *testing.T) {
	s := serve(t, Options{Names: []string{"BMS.example.com"}, Address: "vip.example.com:8230"})
	host, err := os.Hostname()
	require.NoError(t, err)
	for _, c := range []struct{ name, request, want string }{
		{"the page", "GET / HTTP/1.1\r\nHost: localhost:1", "200 OK"},
		{"its head", "HEAD / HTTP/1.1\r\nHost: 127.0.0.1", "200 OK"},
		{"an address", "GET / HTTP/1.1\r\nHost: 10.0.0.5:8230", "200 OK"},
		{"an address of IPv6", "GET / HTTP/1.1\r\nHost: [::1]", "200 OK"},
		{"the name of the host", "GET / HTTP/1.1\r\nHost: " + host, "200 OK"},
		{"a name that was given", "GET / HTTP/1.1\r\nHost: bms.example.COM.:80", "200 OK"},
		{"the name at which it listens", "GET / HTTP/1.1\r\nHost: vip.example.com", "200 OK"},
		{"a load balancer", "GET / HTTP/1.0", "200 OK"},
		{"a name for this address that others have made", "GET / HTTP/1.1\r\nHost: evil.example", "421 Misdirected"},
		{"the same in the first line", "GET http://evil.example/ HTTP/1.1\r\nHost: localhost", "421 Misdirected"},
		{"a change", "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0", "405 Method Not Allowed"},
		{"another one", "DELETE /healthz HTTP/1.1\r\nHost: localhost", "405 Method Not Allowed"},
		{"a tunnel", "CONNECT bms1:22 HTTP/1.1\r\nHost: localhost", "405 Method Not Allowed"},
		{"a path upwards", "GET /healthz/../../etc/passwd HTTP/1.1\r\nHost: localhost", "404 Not Found"},
		{"the same in disguise", "GET /%2e%2e/%2e%2e/etc/passwd HTTP/1.1\r\nHost: localhost", "404 Not Found"},
		{"two slashes", "GET //evil.example/ HTTP/1.1\r\nHost: localhost", "404 Not Found"},
		{"large headers", "GET / HTTP/1.1\r\nHost: localhost\r\nX: " + strings.Repeat("x", 16<<10),
			"431 Request Header Fields Too Large"},
	} {
		t.Run(c.name, func(t *testing.T) {
			answer := s.send(t, c.request+"\r\nConnection: close\r\n\r\n")
			status, _, _ := strings.Cut(answer, "\r\n")
			require.Contains(t, status, c.want)
			if strings.HasPrefix(c.want, "431") {
				return
			}
			for _, h := range []string{"Content-Security-Policy: default-src 'none'", "frame-ancestors 'none'",
				"X-Content-Type-Options: nosniff", "Referrer-Policy: no-referrer", "Cache-Control: no-store"} {
				require.Contains(t, answer, h)
			}
			require.Equal(t, c.want == "200 OK" && c.name != "its head", strings.Contains(answer, "secret"))
		})
	}
}

// A load balancer sends the name of the site. A foreign page does the same, and must not read the report.
func TestAnOpenPathHasItsStatusCodeUnderAnyName(t *testing.T) {
	s := serve(t, Options{Open: []string{"/healthz", "/role"}})
	for path, want := range map[string]string{"/healthz": "200 OK", "/healthz?format=json": "200 OK",
		"/role": "404 Not Found", "/": "421 Misdirected", "/healthz/../": "421 Misdirected"} {
		answer := s.send(t, "GET "+path+" HTTP/1.1\r\nHost: www.example.com\r\nConnection: close\r\n\r\n")
		require.Contains(t, answer, "HTTP/1.1 "+want, path)
		require.NotContains(t, answer, "secret", path)
	}
}

func TestAClientThatSendsItsHeadersSlowlyIsLeft(t *testing.T) {
	usual, err := newServer(nil, Options{Log: slog.Default()})
	require.NoError(t, err)
	require.Equal(t, 5*time.Second, usual.ReadHeaderTimeout)
	s := serve(t, Options{}, func(s *http.Server) { s.ReadHeaderTimeout = 50 * time.Millisecond })
	require.NotContains(t, s.send(t, "GET / HTTP/1.1\r\nHost: local"), "200")
}

func TestConnectionsThatAskNothingKeepNobodyOut(t *testing.T) {
	s := serve(t, Options{})
	var idle []net.Conn
	for range 3 * maxClients {
		c, err := net.Dial("tcp", s.address)
		require.NoError(t, err)
		defer c.Close()
		idle = append(idle, c)
	}
	require.Contains(t, s.send(t, "GET / HTTP/1.0\r\n\r\n"), "secret")
	_, err := bufio.NewReader(idle[0]).ReadByte()
	require.ErrorIs(t, err, io.EOF, "the oldest connection was closed")
}

// htpasswd makes a file as htpasswd -B does.
func htpasswd(t *testing.T, file, user, password string) {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	require.NoError(t, err)
	line := user + ":$2y$" + strings.TrimPrefix(string(hash), "$2a$") + "\n"
	require.NoError(t, os.WriteFile(file, []byte(line), 0o600))
}

func TestWithUsersAPasswordIsNeeded(t *testing.T) {
	file := filepath.Join(t.TempDir(), "htpasswd")
	htpasswd(t, file, "ada", "engine")
	s := serve(t, Options{Users: file, Open: []string{"/healthz"}})
	get := func(path, user, password string) (int, string) {
		q, err := http.NewRequest("GET", "http://"+s.address+path, nil)
		require.NoError(t, err)
		if user != "" {
			q.SetBasicAuth(user, password)
		}
		r, err := http.DefaultClient.Do(q)
		require.NoError(t, err)
		defer r.Body.Close()
		b, err := io.ReadAll(r.Body)
		require.NoError(t, err)
		require.Equal(t, r.StatusCode == 401, r.Header.Get("WWW-Authenticate") != "")
		return r.StatusCode, string(b)
	}
	for range 2 { // the second time, the right one is known
		for _, c := range []struct {
			path, user, password string
			code                 int
			body                 string
		}{
			{"/", "", "", 401, "a user and a password are needed\n"},
			{"/", "ada", "difference", 401, "a user and a password are needed\n"},
			{"/", "bob", "engine", 401, "a user and a password are needed\n"},
			{"/", "ada", "", 401, "a user and a password are needed\n"},
			{"/", "ada", "engine", 200, "secret"},
			{"/healthz", "ada", "engine", 200, "secret"},
			{"/healthz", "", "", 200, "OK\n"},
			{"/healthz/..", "", "", 404, "there is no such path\n"},
		} {
			code, body := get(c.path, c.user, c.password)
			require.Equal(t, c.code, code, c)
			require.Equal(t, c.body, body, c)
		}
	}

	// A new password counts at once. A file that cannot be used changes nothing.
	htpasswd(t, file, "ada", "difference")
	code, _ := get("/", "ada", "engine")
	require.Equal(t, 401, code)
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	code, _ = get("/", "ada", "difference")
	require.Equal(t, 200, code)
	require.Contains(t, s.log.String(), "has no user")
}

func TestAFileOfUsersWithoutBcryptIsRefused(t *testing.T) {
	file := filepath.Join(t.TempDir(), "htpasswd")
	for content, want := range map[string]string{
		"":                                   "has no user",
		"ada:$apr1$x$2IwLWk7eM4Q0GZ7ol0j5t.": `:1: the password of "ada" is not a bcrypt hash`,
		"# users\nada":                       ":2: expected a name, a colon and a bcrypt hash",
		"ada:$2y$31$abcdefghijklmnopqrstuuIwLWk7eM4Q0GZ7ol0j5t.abcdefghijklm": "with a cost up to 12",
	} {
		require.NoError(t, os.WriteFile(file, []byte(content), 0o600))
		_, err := newServer(nil, Options{Users: file, Log: slog.Default()})
		require.ErrorContains(t, err, want)
	}
}

// certify writes a certificate with a serial number, and its key.
func certify(t *testing.T, cert, key string, serial int64) {
	t.Helper()
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	form := &x509.Certificate{SerialNumber: big.NewInt(serial), Subject: pkix.Name{CommonName: "bms1"},
		NotAfter: time.Now().Add(time.Hour)}
	c, err := x509.CreateCertificate(rand.Reader, form, form, k.Public(), k)
	require.NoError(t, err)
	der, err := x509.MarshalPKCS8PrivateKey(k)
	require.NoError(t, err)
	for file, block := range map[string]*pem.Block{cert: {Type: "CERTIFICATE", Bytes: c},
		key: {Type: "PRIVATE KEY", Bytes: der}} {
		if file != "" {
			require.NoError(t, os.WriteFile(file, pem.EncodeToMemory(block), 0o600))
		}
	}
}

func TestARenewedCertificateIsUsedAtOnce(t *testing.T) {
	dir := t.TempDir()
	cert, key := filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	certify(t, cert, key, 1)
	s := serve(t, Options{Cert: cert, Key: key})
	serial := func() int64 {
		c, err := tls.Dial("tcp", s.address, &tls.Config{InsecureSkipVerify: true,
			NextProtos: []string{"h2", "http/1.1"}})
		require.NoError(t, err)
		defer c.Close()
		require.Equal(t, "http/1.1", c.ConnectionState().NegotiatedProtocol)
		_, err = io.WriteString(c, "GET / HTTP/1.0\r\n\r\n")
		require.NoError(t, err)
		b, err := io.ReadAll(c)
		require.NoError(t, err)
		require.Contains(t, string(b), "secret")
		return c.ConnectionState().PeerCertificates[0].SerialNumber.Int64()
	}
	require.EqualValues(t, 1, serial())
	certify(t, cert, "", 2) // the key is not there yet
	require.EqualValues(t, 1, serial())
	certify(t, cert, key, 3)
	require.EqualValues(t, 3, serial())
	require.NotContains(t, s.send(t, "GET / HTTP/1.0\r\n\r\n"), "secret", "without TLS")
}

func TestAPasswordThatCrossesANetworkWithoutTLSIsWarnedOf(t *testing.T) {
	hash, err := bcrypt.GenerateFromPassword([]byte("pw"), bcrypt.MinCost)
	require.NoError(t, err)
	users := filepath.Join(t.TempDir(), "users")
	require.NoError(t, os.WriteFile(users, append([]byte("ann:"), hash...), 0o600))
	for address, warns := range map[string]bool{"127.0.0.1:0": false, "0.0.0.0:0": true} {
		var log bytes.Buffer
		stop, err := Serve(context.Background(), http.NotFoundHandler(), Options{Address: address, Users: users,
			Log: slog.New(slog.NewTextHandler(&log, nil))})
		require.NoError(t, err)
		stop()
		require.Equal(t, warns, strings.Contains(log.String(), "there is no TLS"), address)
	}
}

func TestTheAddressIsFreeWhenStopReturns(t *testing.T) {
	address := testkit.FreeAddress(t)
	for range 20 {
		stop, err := Serve(t.Context(), http.NotFoundHandler(), Options{Address: address,
			Log: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		stop()
	}
}
