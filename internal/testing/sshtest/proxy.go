package sshtest

import (
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Proxy is a slow and unreliable line between a client and any TCP server. Its faults can change while connections are
// open.
type Proxy struct {
	Addr string // 127.0.0.1:PORT

	to       string
	listener net.Listener
	delay    atomic.Int64 // in nanoseconds, each way
	rate     atomic.Int64 // bytes a second each way; 0: any
	up, down atomic.Int64 // bytes that passed to the server, and from it
	tries    atomic.Int64 // connections of clients, refused ones included

	mu      sync.Mutex
	conns   map[*pair]bool
	refuses bool
	at      int64 // the value of up at which connections end; 0: never
	silent  bool  // connections fall silent at that value and do not end
	wg      sync.WaitGroup
}

// pair is a connection of a client and its connection to the server.
type pair struct {
	client, server net.Conn
	mute           chan struct{}
	muted          sync.Once
}

func (p *pair) close() {
	p.client.Close()
	p.server.Close()
}

// NewProxy starts a Proxy to the server at the address to. It ends with its test.
func NewProxy(t testing.TB, to string) *Proxy {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &Proxy{Addr: l.Addr().String(), to: to, listener: l, conns: make(map[*pair]bool)}
	p.wg.Go(p.accept)
	t.Cleanup(func() {
		l.Close()
		p.Refuse(true)
		p.Cut()
		p.wg.Wait()
	})
	return p
}

// Delay delays every byte by d, each way: a round trip takes twice that. The throughput is unchanged.
func (p *Proxy) Delay(d time.Duration) { p.delay.Store(int64(d)) }

// Rate limits the line to bytes per second, each way. 0 means no limit.
func (p *Proxy) Rate(bytes int64) { p.rate.Store(bytes) }

// Up returns the number of bytes that passed to the server.
func (p *Proxy) Up() int64 { return p.up.Load() }

// Down returns the number of bytes that passed from the server.
func (p *Proxy) Down() int64 { return p.down.Load() }

// Tries returns the number of connections that clients opened, refused ones included.
func (p *Proxy) Tries() int64 { return p.tries.Load() }

// Cut ends every open connection at once. New connections are accepted.
func (p *Proxy) Cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		c.close()
	}
}

// CutAfter ends every connection, once, when exactly n more bytes have passed to the server.
func (p *Proxy) CutAfter(n int64) { p.arm(n, false) }

// SilentAfter makes every open connection silent when n more bytes have passed to the server, as when the other host
// loses its power. It does not end them.
func (p *Proxy) SilentAfter(n int64) { p.arm(n, true) }

func (p *Proxy) arm(n int64, silent bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.at, p.silent = p.up.Load()+n, silent
}

// Refuse makes the Proxy close new connections at once, or accept them again.
func (p *Proxy) Refuse(yes bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refuses = yes
}

func (p *Proxy) accept() {
	for {
		client, err := p.listener.Accept()
		if err != nil {
			return
		}
		p.tries.Add(1)
		server, err := net.Dial("tcp", p.to)
		if err != nil {
			client.Close()
			continue
		}
		c := &pair{client: client, server: server, mute: make(chan struct{})}
		p.mu.Lock()
		if p.refuses {
			c.close()
			p.mu.Unlock()
			continue
		}
		p.conns[c] = true
		p.mu.Unlock()
		p.wg.Go(func() {
			var wg sync.WaitGroup
			wg.Go(func() { p.carry(c, client, server, true) })
			wg.Go(func() { p.carry(c, server, client, false) })
			wg.Wait()
			c.close()
			p.mu.Lock()
			delete(p.conns, c)
			p.mu.Unlock()
		})
	}
}

// chunk is bytes that arrive at a time.
type chunk struct {
	b  []byte
	at time.Time
}

// carry copies bytes one way. It reads ahead of the bytes that are delayed, so a delay costs no throughput.
func (p *Proxy) carry(c *pair, from, to net.Conn, up bool) {
	line := make(chan chunk, 4096)
	var wg sync.WaitGroup
	wg.Go(func() {
		defer close(line)
		var room []byte // for many chunks, as most are short
		for {
			if len(room) < 32<<10 {
				room = make([]byte, 512<<10)
			}
			n, err := from.Read(room[:32<<10])
			if n > 0 {
				line <- chunk{room[:n], time.Now().Add(time.Duration(p.delay.Load()))}
				room = room[n:]
			}
			if err != nil {
				return
			}
		}
	})
	err := p.deliver(c, line, to, up)
	if err != nil {
		c.close()
	} else if tcp, ok := to.(*net.TCPConn); ok {
		tcp.CloseWrite()
	}
	for range line { // waits for the reader
	}
	wg.Wait()
}

func (p *Proxy) deliver(c *pair, line <-chan chunk, to io.Writer, up bool) error {
	for k := range line {
		time.Sleep(time.Until(k.at))
		b, end := p.pass(k.b, up)
		if rate := p.rate.Load(); rate > 0 {
			time.Sleep(time.Duration(int64(len(b)) * int64(time.Second) / rate))
		}
		select {
		case <-c.mute:
			continue // the bytes are lost
		default:
		}
		if _, err := to.Write(b); err != nil {
			return err
		}
		if end {
			if p.end(); !p.quiet() {
				return errors.New("cut")
			}
		}
	}
	return nil
}

// pass counts bytes and returns those that pass. end reports whether the line breaks after them.
func (p *Proxy) pass(b []byte, up bool) (passing []byte, end bool) {
	if !up {
		p.down.Add(int64(len(b)))
		return b, false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	before := p.up.Load()
	if p.at > 0 && before+int64(len(b)) >= p.at {
		b, end = b[:max(0, p.at-before)], true
		p.at = 0
	}
	p.up.Add(int64(len(b)))
	return b, end
}

func (p *Proxy) quiet() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.silent
}

// end cuts every connection, or makes it silent.
func (p *Proxy) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		if p.silent {
			c.muted.Do(func() { close(c.mute) })
		} else {
			c.close()
		}
	}
}
