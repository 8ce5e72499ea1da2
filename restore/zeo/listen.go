package zeo

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"syscall"
	"time"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/durable"
)

// ListenOptions say where a server listens.
type ListenOptions struct {
	// Network is "tcp" or "unix". Address is HOST:PORT or the path of a socket.
	Network, Address string
	// TLS is nil for connections without TLS. ZEO has no other authentication than client certificates.
	TLS *tls.Config
	// Admit returns why a client must not read. It is asked before the client gets a byte. nil admits all.
	Admit func(context.Context, net.Conn) error
}

// listenRetry is the pause before an address that is in use is tried again.
const listenRetry = 5 * time.Second

// ListenAndServe listens and then calls Serve. While it cannot listen it logs that once and retries, because a ZEO
// server that is ending may still have the address. It replaces the socket of a killed process, and no other file.
// It returns nil when ctx is done, and the address is free then.
func (s *Server) ListenAndServe(ctx context.Context, o ListenOptions) error {
	l := s.listen(ctx, o)
	if l == nil {
		return nil
	}
	s.admit = o.Admit
	return s.Serve(ctx, l)
}

// listen waits until the address is free. It returns nil when ctx is done first.
func (s *Server) listen(ctx context.Context, o ListenOptions) net.Listener {
	var reported fault.Tracker
	for ctx.Err() == nil {
		if o.Network == "unix" {
			removeDeadSocket(o.Address)
		}
		var lc net.ListenConfig
		l, err := lc.Listen(ctx, o.Network, o.Address)
		if err == nil {
			s.Log.Info("listening for ZEO clients", "address", l.Addr())
			if o.TLS != nil {
				l = tls.NewListener(l, o.TLS)
			}
			return l
		}
		if reported.IsNewReason("listen", o.Address) { // whatever the cause: clients cannot read there
			s.Log.Error("cannot listen for ZEO clients; retrying", "address", o.Address, "err", err)
		}
		_ = clock.Sleep(ctx, listenRetry)
	}
	return nil
}

// isAdmitted asks ListenOptions.Admit. A refused client tries again and again, so each reason is logged once.
func (s *Server) isAdmitted(ctx context.Context, c *client) bool {
	if s.admit == nil {
		return true
	}
	err := s.admit(ctx, c.conn)
	if err == nil {
		return true
	}
	if _, isLogged := s.refusals.LoadOrStore(err.Error(), true); !isLogged && ctx.Err() == nil {
		s.Log.Warn("a ZEO client was refused", "client", c, "err", err, "next",
			"let clients log in with zeo-cert, zeo-key and zeo-clients; to let anyone read, set public: zeo")
	}
	return false
}

// removeDeadSocket removes the socket of a process that was killed. Any other file stays: it may be a Data.fs.
func removeDeadSocket(path string) {
	fi, err := os.Lstat(path)
	if err != nil || fi.Mode().Type() != os.ModeSocket {
		return
	}
	conn, err := net.Dial("unix", path)
	switch {
	case err == nil:
		conn.Close()
	case errors.Is(err, syscall.ECONNREFUSED):
		_ = durable.Remove(path)
	}
}
