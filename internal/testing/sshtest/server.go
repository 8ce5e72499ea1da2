package sshtest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pkg/sftp"
	"golang.org/x/crypto/ssh"
)

// Options are the choices of a Server. With Dir alone the server lets in the holder of a fresh key, Server.Key, and
// has OpenSSH's extensions.
type Options struct {
	Dir      string   // the served directory, and the home directory of every user
	Chroot   bool     // clients see Dir as /, as with ChrootDirectory, else the paths of this host
	ReadOnly bool     // as internal-sftp -R
	Without  []string // missing extensions: "fsync@openssh.com", ...
	Replaces bool     // a plain rename replaces an existing file, as that of some servers
	Rule     Rule     // faults; see also SetRule
	// OneAtATime serves a connection only after the previous one has ended. Otherwise the requests of a connection
	// that was cut may be executed at any later moment.
	OneAtATime bool

	HostKeys    []ssh.Signer     // default: one ed25519 key
	HostCert    *ssh.Certificate // for the first host key, optional
	Authorized  []ssh.PublicKey  // of users; default: Server.Key
	UserCA      ssh.PublicKey    // accepts certificates for the user that it signed
	Forward     bool             // clients may use it as a jump host
	MaxSessions int              // on one connection; 0: no limit
	Software    string           // in its version line; default: that of an OpenSSH

	Shell func(command string, io io.ReadWriter) // runs a command with its input and output; nil: commands are refused
}

// Server is a running server. It ends with its test.
type Server struct {
	Options
	Addr string // 127.0.0.1:PORT
	Key  *Key   // a fresh key

	mu       sync.Mutex
	rule     Rule
	requests []Request
	users    []string
	conns    map[net.Conn]bool
	closed   bool
	written  atomic.Int64
	wg       sync.WaitGroup
	turn     sync.Mutex // held by the connection that is served, with OneAtATime
}

// Start starts a server on a free port of the loopback interface.
func Start(t testing.TB, o Options) *Server {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if len(o.HostKeys) == 0 {
		o.HostKeys = []ssh.Signer{NewKey(t, "ed25519").Signer}
	}
	key := NewKey(t, "ed25519")
	if len(o.Authorized) == 0 {
		o.Authorized = []ssh.PublicKey{key.Signer.PublicKey()}
	}
	s := &Server{Options: o, Addr: l.Addr().String(), Key: key, rule: o.Rule,
		conns: make(map[net.Conn]bool)}
	s.wg.Go(func() { s.accept(l) })
	t.Cleanup(func() {
		l.Close()
		s.Stop()
		s.wg.Wait()
	})
	return s
}

// URL returns the sftp URL of a path on the server.
func (s *Server) URL(path string) string {
	return (&url.URL{Scheme: "sftp", User: url.User(User), Host: s.Addr, Path: path}).String()
}

// User is the user in the URLs. The server accepts any.
const User = "zope"

// Port returns the port of Addr.
func (s *Server) Port() string {
	_, port, _ := net.SplitHostPort(s.Addr)
	return port
}

// SetRule replaces the rule, also for open connections.
func (s *Server) SetRule(r Rule) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rule = r
}

// Requests returns all requests with their verdicts, in the order of arrival.
func (s *Server) Requests() []Request {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.requests)
}

// Users returns the users that logged in, in order.
func (s *Server) Users() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.users)
}

// Written returns the number of bytes of file content in write requests.
func (s *Server) Written() int64 { return s.written.Load() }

// Reset clears requests, users and counts.
func (s *Server) Reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests, s.users = nil, nil
	s.written.Store(0)
}

// CutAll cuts every open connection. New connections are accepted.
func (s *Server) CutAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		c.Close()
	}
}

// Connections returns the number of open connections.
func (s *Server) Connections() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}

// AwaitIdle waits until every connection has ended, and its requests are executed.
func (s *Server) AwaitIdle(t testing.TB) {
	t.Helper()
	for end := time.Now().Add(Watchdog); s.Connections() > 0; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("a connection stays open")
		}
	}
}

// Watchdog is the timeout for steps that must succeed. It only turns a hang into a failure.
const Watchdog = 2 * time.Minute

// Stop cuts every connection, and each new one at once, as a dead server. It keeps its port: another process could get
// it otherwise.
func (s *Server) Stop() {
	s.setClosed(true)
	s.CutAll()
}

// Restart accepts connections again.
func (s *Server) Restart() { s.setClosed(false) }

func (s *Server) setClosed(yes bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = yes
}

func (s *Server) accept(l net.Listener) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		line := newLine(c)
		if !s.track(line, true) {
			c.Close()
			continue
		}
		s.wg.Go(func() {
			defer s.track(line, false)
			defer line.Close()
			if s.OneAtATime {
				s.turn.Lock()
				defer s.turn.Unlock()
			}
			s.serve(line)
		})
	}
}

// track registers or removes an open connection. It returns false when the server is stopped.
func (s *Server) track(c net.Conn, open bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !open {
		delete(s.conns, c)
	} else if !s.closed {
		s.conns[c] = true
	}
	return !s.closed
}

func (s *Server) config() *ssh.ServerConfig {
	certs := &ssh.CertChecker{
		IsUserAuthority: func(ca ssh.PublicKey) bool {
			return s.UserCA != nil && bytes.Equal(ca.Marshal(), s.UserCA.Marshal())
		},
		UserKeyFallback: func(_ ssh.ConnMetadata, key ssh.PublicKey) (*ssh.Permissions, error) {
			same := func(k ssh.PublicKey) bool { return bytes.Equal(k.Marshal(), key.Marshal()) }
			if slices.ContainsFunc(s.Authorized, same) {
				return nil, nil
			}
			return nil, errors.New("this key is not authorised")
		},
	}
	c := &ssh.ServerConfig{
		MaxAuthTries:      6, // OpenSSH's default
		PublicKeyCallback: certs.Authenticate,
		ServerVersion:     "SSH-2.0-" + cmp.Or(s.Software, "OpenSSH_sshtest"),
	}
	for i, k := range s.HostKeys {
		if i == 0 && s.HostCert != nil {
			if signer, err := ssh.NewCertSigner(s.HostCert, k); err == nil {
				c.AddHostKey(signer)
			}
		}
		c.AddHostKey(k)
	}
	return c
}

func (s *Server) serve(line *line) {
	conn, channels, requests, err := ssh.NewServerConn(line, s.config())
	if err != nil {
		return
	}
	s.mu.Lock()
	s.users = append(s.users, conn.User())
	s.mu.Unlock()
	var wg sync.WaitGroup
	wg.Go(func() { ssh.DiscardRequests(requests) }) // fails keep-alives, as OpenSSH does
	sessions := 0
	for c := range channels {
		if c.ChannelType() == "session" {
			sessions++
		}
		switch {
		case s.MaxSessions > 0 && sessions > s.MaxSessions:
			c.Reject(ssh.ResourceShortage, "too many sessions")
		case c.ChannelType() == "session":
			wg.Go(func() { s.session(c, line) })
		case c.ChannelType() == "direct-tcpip" && s.Forward:
			wg.Go(func() { forward(c) })
		default:
			c.Reject(ssh.Prohibited, "not here")
		}
	}
	wg.Wait()
}

// session serves the sftp subsystem, and commands if there is a Shell.
func (s *Server) session(c ssh.NewChannel, line *line) {
	ch, requests, err := c.Accept()
	if err != nil {
		return
	}
	defer ch.Close()
	for r := range requests {
		var command struct{ Text string }
		switch {
		case r.Type == "subsystem" && bytes.HasSuffix(r.Payload, []byte("sftp")):
			r.Reply(true, nil)
			go ssh.DiscardRequests(requests)
			s.subsystem(ch, line)
			return
		case r.Type == "exec" && s.Shell != nil && ssh.Unmarshal(r.Payload, &command) == nil:
			r.Reply(true, nil)
			go ssh.DiscardRequests(requests)
			s.Shell(command.Text, ch)
			return
		}
		r.Reply(false, nil)
	}
}

// ServeSFTP serves SFTP alone on a connection that has no SSH, such as an end of a net.Pipe. CutAll cuts it too.
func (s *Server) ServeSFTP(c net.Conn) {
	line := newLine(c)
	s.track(line, true)
	defer s.track(line, false)
	s.subsystem(c, line)
}

func (s *Server) subsystem(ch io.ReadWriteCloser, line *line) {
	client, inner := net.Pipe()
	o := []sftp.ServerOption{sftp.WithServerWorkingDirectory(s.Dir)}
	if s.ReadOnly {
		o = append(o, sftp.ReadOnly())
	}
	server, err := sftp.NewServer(inner, o...)
	if err != nil {
		panic(err) // an option is wrong
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		server.Serve()
		inner.Close()
	})
	newFilter(s, ch, client, line).run()
	wg.Wait()
}

// forward connects a channel to the address that it names, as a jump host does.
func forward(c ssh.NewChannel) {
	var to struct {
		Host       string
		Port       uint32
		OriginHost string
		OriginPort uint32
	}
	if err := ssh.Unmarshal(c.ExtraData(), &to); err != nil {
		c.Reject(ssh.ConnectionFailed, err.Error())
		return
	}
	conn, err := net.Dial("tcp", net.JoinHostPort(to.Host, fmt.Sprint(to.Port)))
	if err != nil {
		c.Reject(ssh.ConnectionFailed, err.Error())
		return
	}
	defer conn.Close()
	ch, requests, err := c.Accept()
	if err != nil {
		return
	}
	go ssh.DiscardRequests(requests)
	var wg sync.WaitGroup
	wg.Go(func() { io.Copy(ch, conn); ch.CloseWrite() })
	wg.Go(func() { io.Copy(conn, ch); conn.Close() })
	wg.Wait()
	ch.Close()
}
