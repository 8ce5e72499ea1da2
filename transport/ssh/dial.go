package ssh

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/crypto/ssh"

	"zodbrepl/internal/sys/clock"
)

// Conn is a connection to a host, by the built-in SSH or by Options.Command.
type Conn interface {
	// OpenSubsystem starts a subsystem of the SSH server on a new channel. Its reader ends with the connection. A
	// server may allow few channels; Options.Command allows one. It does not end by itself when the server is silent:
	// the caller closes the connection.
	OpenSubsystem(name string) (io.Reader, io.WriteCloser, error)
	// Start starts a command in the shell of the account, also on a new channel. A server may refuse it, and
	// Options.Command cannot do it.
	Start(command string) (io.Reader, io.WriteCloser, error)
	// KeepAlive asks the server for a sign of life every Timing.Alive until ctx is done. It calls dead with the cause
	// when no answer and no other byte arrives for as long. Options.Command has keep-alives of its own.
	KeepAlive(ctx context.Context, dead func(error))
	// Explain returns the reason why a subsystem did not start, where the connection knows more than cause.
	Explain(ctx context.Context, cause error) error
	// Alive returns nil when the connection still holds after a subsystem has ended: then the host has ended it.
	Alive() error
	// Close ends the connection at once, also when the server is silent. It may be called more than once.
	Close()
}

// Dial connects to a host, through the jump hosts that ssh's configuration names, and checks the keys of both sides.
// With Options.Command it connects when a subsystem is opened. The error is a *LineError when another attempt may
// succeed, and ctx.Err() when ctx is done.
func Dial(ctx context.Context, h Host, o Options) (Conn, error) {
	o = o.WithDefaults()
	if o.Command != "" {
		return &commandConn{host: h, Options: o}, nil
	}
	config, err := loadConfig(homeDir(), systemConfig, o.Log)
	if err != nil {
		return nil, err
	}
	d := &dialer{Options: o, config: config}
	l, err := d.through(ctx, nil, h, 0)
	if err != nil {
		return nil, err // not l: a nil *link is no nil Conn
	}
	return l, nil
}

// dialer connects to hosts, one behind the other.
type dialer struct {
	Options
	config *config
}

// link is a connection to a host, perhaps through a jump host.
type link struct {
	client *ssh.Client
	host   string // for messages
	conn   *meteredConn
	below  *link // to the jump host; nil for none
	alive  time.Duration
	once   sync.Once
}

// Close implements Conn.
func (l *link) Close() {
	if l == nil {
		return
	}
	l.once.Do(func() {
		l.conn.Close()
		l.client.Close()
		l.below.Close()
	})
}

// OpenSubsystem implements Conn.
func (l *link) OpenSubsystem(name string) (io.Reader, io.WriteCloser, error) {
	return l.open(func(ch *ssh.Session) error {
		err := ch.RequestSubsystem(name)
		if err != nil && strings.Contains(err.Error(), "subsystem request failed") {
			err = noSubsystem(l.host, name)
		}
		return err
	})
}

// Start implements Conn.
func (l *link) Start(command string) (io.Reader, io.WriteCloser, error) {
	return l.open(func(ch *ssh.Session) error { return ch.Start(command) })
}

// open opens a channel, on which request starts a program.
func (l *link) open(request func(*ssh.Session) error) (io.Reader, io.WriteCloser, error) {
	ch, err := l.client.NewSession()
	if err != nil {
		return nil, nil, fmt.Errorf("opening a session: %w", err)
	}
	w, err1 := ch.StdinPipe()
	r, err2 := ch.StdoutPipe()
	if err = errors.Join(err1, err2); err == nil {
		err = request(ch)
	}
	if err != nil {
		ch.Close()
		return nil, nil, err
	}
	return r, w, nil
}

// ServerVersion returns the line with which the server has identified itself.
func (l *link) ServerVersion() string { return string(l.client.ServerVersion()) }

// Explain implements Conn.
func (l *link) Explain(_ context.Context, cause error) error { return cause }

// Alive implements Conn.
func (l *link) Alive() error {
	_, _, err := l.client.SendRequest("keepalive@openssh.com", true, nil)
	return err
}

// KeepAlive implements Conn. An answer may queue behind data, so every byte that arrives counts.
func (l *link) KeepAlive(ctx context.Context, dead func(error)) {
	var asking atomic.Bool // a second request would wait for the answer to the first
	for n := 1; clock.Sleep(ctx, l.alive/4) == nil; n++ {
		if n%4 == 0 && asking.CompareAndSwap(false, true) {
			go func() {
				defer asking.Store(false)
				if err := l.Alive(); err != nil {
					dead(Plain(err))
				}
			}()
		}
		if time.Since(time.Unix(0, l.conn.received.Load())) > 2*l.alive {
			dead(fmt.Errorf("a keep-alive timed out after %s", l.alive))
			return
		}
	}
}

// meteredConn records when the last byte arrived.
type meteredConn struct {
	net.Conn
	received atomic.Int64 // Unix time in nanoseconds
}

func (c *meteredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.received.Store(time.Now().UnixNano())
	}
	return n, err
}

const maxJumps = 8

// through connects to h over the connection below, or over the jump hosts that are configured for h.
func (d *dialer) through(ctx context.Context, below *link, h Host, depth int) (l *link, err error) {
	defer func() {
		if err != nil {
			below.Close()
		}
	}()
	if depth > maxJumps {
		return nil, unconnected("the route to %s has more than %d jump hosts, or a loop", h, maxJumps).
			Remedy("check ProxyJump in ~/.ssh/config")
	}
	host, err := d.config.host(h)
	if err != nil {
		return nil, err
	}
	if below == nil {
		for _, j := range host.jumps {
			if below, err = d.through(ctx, below, j, depth+1); err != nil {
				return nil, fmt.Errorf("jump host %s: %w", j, err)
			}
			depth++
		}
	}
	return d.handshake(ctx, below, host)
}

// handshake connects to one host and checks the keys of both sides.
func (d *dialer) handshake(ctx context.Context, below *link, host *hostConfig) (*link, error) {
	keys, err := newHostKeys(host, d.AcceptNew, d.Log)
	if err != nil {
		return nil, err
	}
	id := &identity{host: host}
	defer id.close()
	client := &ssh.ClientConfig{
		User: host.user, Auth: []ssh.AuthMethod{ssh.PublicKeysCallback(id.signers)},
		HostKeyCallback: keys.check, HostKeyAlgorithms: keys.algorithms(), ClientVersion: "SSH-2.0-zodbrepl",
	}
	if err := host.algorithms.restrict(client); err != nil {
		return nil, err
	}

	addr := net.JoinHostPort(host.name, host.port)
	raw, err := d.tcp(ctx, below, host.family, addr)
	if err != nil {
		return nil, err
	}
	conn := &meteredConn{Conn: raw}
	// The channel of a jump host has no deadlines. Close ends the handshake on every kind of connection.
	timer := time.AfterFunc(d.Timing.Handshake, func() { conn.Close() })
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	c, chans, reqs, err := ssh.NewClientConn(conn, addr, client)
	timely := timer.Stop()
	stop()
	switch {
	case err == nil && timely && ctx.Err() == nil:
		return &link{client: ssh.NewClient(c, chans, reqs), host: host.name, conn: conn, below: below,
			alive: d.Timing.Alive}, nil
	case err == nil:
		c.Close()
	}
	conn.Close()
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case keys.refused != nil:
		return nil, keys.refused
	case !timely:
		err = fmt.Errorf("%s: the SSH handshake timed out after %s", addr, d.Timing.Handshake)
		return nil, &LineError{Err: err}
	}
	return nil, explainHandshake(err, host, addr, id)
}

// tcp connects to an address, over the jump host below or directly.
func (d *dialer) tcp(ctx context.Context, below *link, family, addr string) (net.Conn, error) {
	inner, cancel := context.WithTimeout(ctx, d.Timing.Dial)
	defer cancel()
	var conn net.Conn
	var err error
	if below != nil {
		conn, err = below.client.DialContext(inner, "tcp", addr)
	} else {
		conn, err = (&net.Dialer{KeepAlive: d.Timing.Alive}).DialContext(inner, "tcp"+family, addr)
	}
	var dns *net.DNSError
	var refused *ssh.OpenChannelError
	switch {
	case err == nil:
		return conn, nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case errors.As(err, &dns) && dns.IsNotFound:
		return nil, unsent("host %s is not known", dns.Name).Because(dns).
			Remedy("check the host name\nif it is an alias, give it a HostName in ~/.ssh/config")
	case errors.As(err, &refused) && refused.Reason != ssh.ConnectionFailed:
		return nil, unsent("the jump host refuses to forward the connection to %s", addr).Because(err).
			Remedy("allow forwarding on the jump host: see AllowTcpForwarding and PermitOpen in sshd_config; " +
				"in authorized_keys, restrict needs port-forwarding")
	case errors.Is(err, context.DeadlineExceeded):
		err = fmt.Errorf("timed out after %s", d.Timing.Dial)
	}
	return nil, &LineError{Err: fmt.Errorf("%s: %w", addr, Plain(err))}
}

// explainHandshake separates the failures of a handshake that need a person from those of the network.
func explainHandshake(err error, host *hostConfig, addr string, id *identity) error {
	switch text := err.Error(); {
	case strings.Contains(text, "unable to authenticate") ||
		strings.Contains(text, "Too many authentication failures"):
		return unsent("%s refuses the login of %s: no usable key", addr, host.user).Because(id.report()).
			Remedy("if the host does not have the public key: add it to ~%s/.ssh/authorized_keys there\n"+
				"if the right key was not offered: set IdentityFile in ~/.ssh/config (passwords are not used)\n"+
				"otherwise: read the log of sshd on that host", host.user)
	case errors.As(err, new(*ssh.AlgorithmNegotiationError)):
		return unsent("%s has no SSH algorithm in common with zodbrepl", addr).Because(err).
			Remedy("if ssh's configuration restricts the algorithms: allow one that the server has\n" +
				"if the SSH server there is old: update it\notherwise use --ssh-command ssh")
	}
	return &LineError{Err: fmt.Errorf("%s: SSH handshake: %w", addr, Plain(err))}
}
