package zeo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"zodbrepl/internal/sys/clock"
	"zodbrepl/restore/node"
)

// limits are what a client may take from the others.
type limits struct {
	clients int // that are connected at once. Zope has one for each process and storage
	waiting int // bytes that wait for a client. Invalidations are sent unasked
	// step is the time for the next step: to register, to complete a request, or to take 256 KiB.
	step time.Duration
}

var usual = limits{clients: 2000, waiting: 64 << 20, step: 30 * time.Second}

// The reasons for closing a connection that are no problem, and so are not logged.
const (
	clientEnded = "the client has disconnected"
	serverEnds  = "the server is stopping"
)

// Server serves storages to the clients of ZEO, by the names under which clients register.
type Server struct {
	Storages map[string]*Storage
	Log      *slog.Logger
	// Settle is the pause before the server greets a client. One that names the master as well is connected to that
	// by then. If the master has just died, the client knows transactions that are still on their way here. ZEO's
	// client refuses a server that lacks them, or that is lost while they get to know each other, and does not try
	// its address again before the master answers. So the server also ends up to so much later, if such a client is
	// there.
	Settle time.Duration

	Requests      atomic.Int64
	Nanoseconds   atomic.Int64 // that the answers to them have taken
	Invalidations atomic.Int64 // that were sent
	Refused       atomic.Int64 // requests to write
	loads         atomic.Int64
	large         atomic.Int64 // bytes of the large requests that are being read or answered

	begun  time.Time
	limits limits // zero: the usual ones

	admit    func(context.Context, net.Conn) error // see ListenOptions
	refusals sync.Map                              // the reasons that were logged

	mu      sync.Mutex
	clients map[*client]struct{}
	serving sync.WaitGroup
}

// Serve answers the clients of a listener until ctx is done. Then it closes the listener and all connections, and
// returns when that is done: the address is free.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	s.begun, s.limits = time.Now(), cmp.Or(s.limits, usual)
	ended := context.AfterFunc(ctx, func() { l.Close() })
	serving, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer func() {
		ended()
		l.Close()
		_ = clock.Poll(serving, s.Settle, 10*time.Millisecond, func() bool { return !s.isMet() })
		stop()
		s.mu.Lock()
		for c := range s.clients {
			c.close(serverEnds)
		}
		s.mu.Unlock()
		s.serving.Wait()
	}()
	for {
		conn, err := l.Accept()
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return err
		case err != nil: // no descriptors are left, say
			s.Log.Warn("a client cannot be accepted", "err", err)
			_ = clock.Sleep(ctx, time.Second)
			continue
		}
		s.accept(ctx, serving, conn)
	}
}

// accept serves a connection until serving is done. The end of listening only shortens the pause before the greeting.
func (s *Server) accept(listening, serving context.Context, conn net.Conn) {
	c := newClient(conn, s)
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.clients) >= s.limits.clients {
		s.Log.Warn("a client was refused: too many are connected", "client", c, "clients", len(s.clients))
		conn.Close()
		return
	}
	if s.clients == nil {
		s.clients = make(map[*client]struct{})
	}
	s.clients[c] = struct{}{}
	s.serving.Go(func() {
		if !s.isAdmitted(listening, c) {
			s.forget(c, nil)
			return
		}
		_ = clock.Sleep(listening, s.Settle)
		ctx, end := context.WithCancel(serving)
		defer end()
		err := c.serve(ctx)
		s.forget(c, err)
	})
}

// count counts a request that was answered.
func (s *Server) count(begun time.Time) {
	s.Requests.Add(1)
	s.Nanoseconds.Add(int64(time.Since(begun)))
}

// isMet reports whether a client is about to get to know the server.
func (s *Server) isMet() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.clients {
		if !c.settled.Load() {
			return true
		}
	}
	return false
}

// forget ends a client, and logs what was wrong with it.
func (s *Server) forget(c *client, err error) {
	if c.storage != nil {
		c.storage.mu.Lock()
		delete(c.storage.clients, c)
		c.storage.mu.Unlock()
	}
	c.close(clientEnded)
	s.mu.Lock()
	delete(s.clients, c)
	s.mu.Unlock()
	c.mu.Lock()
	reason := c.reason
	c.mu.Unlock()
	var bad *malformed
	switch {
	case errors.As(err, &bad):
		s.Log.Warn("a client was disconnected: it does not speak the protocol", "client", c, "err", err)
	case reason != clientEnded && reason != serverEnds:
		s.Log.Warn("a client was disconnected", "client", c, "reason", reason)
	case err != nil && !errors.Is(err, io.EOF):
		s.Log.Debug("a client has disconnected", "client", c, "err", err)
	}
}

// Clients returns those that have registered, by their labels and addresses.
func (s *Server) Clients() []node.Client {
	all := []node.Client{}
	for _, storage := range s.Storages {
		storage.mu.RLock()
		for c := range storage.clients {
			all = append(all, c.name())
		}
		storage.mu.RUnlock()
	}
	slices.SortFunc(all, func(a, b node.Client) int { return strings.Compare(a.String(), b.String()) })
	return all
}

// ruok returns what the nagios plugin of ZEO reads, for each storage.
func (s *Server) ruok() map[string]map[string]any {
	all := make(map[string]map[string]any)
	for name, storage := range s.Storages {
		all[name] = make(map[string]any)
		for _, i := range s.statusOf(storage) {
			all[name][i.Key.(string)] = i.Value
		}
	}
	return all
}

// statusOf returns the status of a storage (ZEO: server_status in StorageServer.py, StorageStats in monitor.py).
func (s *Server) statusOf(storage *Storage) dict {
	storage.mu.RLock()
	defer storage.mu.RUnlock()
	return dict{{"connections", len(storage.clients)}, {"loads", s.loads.Load()}, {"stores", 0}, {"commits", 0},
		{"aborts", 0}, {"active_txns", 0}, {"lock_time", nil}, {"conflicts", 0}, {"conflicts_resolved", 0},
		{"start", s.begun.Format(time.ANSIC)}, {"waiting", 0}, {"timeout-thread-is-alive", "stub"},
		{"last-transaction", fmt.Sprint(storage.last)}}
}

func (c *client) status(context.Context, any, tuple) (any, error) {
	return c.server.statusOf(c.storage), nil
}
