package web

import (
	"net"
	"net/http"
	"slices"
	"sync"
)

// maxClients is the number of connections that are kept. The replication needs the other descriptors.
const maxClients = 32

// clients closes the oldest connection for a new one above maxClients. So connections that ask nothing keep nobody
// from an answer, which takes some milliseconds.
type clients struct {
	mu    sync.Mutex
	ended *sync.Cond
	open  int        // with those that were closed and still have their descriptor
	conns []net.Conn // the oldest first
}

func newClients() *clients {
	c := &clients{}
	c.ended = sync.NewCond(&c.mu)
	return c
}

// follow is the ConnState of a server, which accepts nothing until the call for a new connection returns.
func (c *clients) follow(conn net.Conn, state http.ConnState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch state {
	case http.StateNew:
		c.open++
		if c.conns = append(c.conns, conn); len(c.conns) > maxClients {
			c.conns[0].Close()
			c.conns = c.conns[1:]
		}
		for c.open > maxClients+1 {
			c.ended.Wait()
		}
	case http.StateClosed:
		c.open--
		c.conns = slices.DeleteFunc(c.conns, func(o net.Conn) bool { return o == conn })
		c.ended.Signal()
	}
}

// of returns the connection of a request, or nil if it was closed for a newer one.
func (c *clients) of(q *http.Request) net.Conn {
	local := q.Context().Value(http.LocalAddrContextKey).(net.Addr).String()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.conns {
		if conn.RemoteAddr().String() == q.RemoteAddr && conn.LocalAddr().String() == local {
			return conn
		}
	}
	return nil
}
