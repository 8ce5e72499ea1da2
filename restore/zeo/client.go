package zeo

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/internal/pickle"
	"zodbrepl/restore/node"
)

const (
	// protocol is announced, and expected back: pickles, version 5 (ZEO: asyncio/server.py).
	protocol = "Z5"
	// maxRequest is the most bytes of a request. Those of a reader have some dozen.
	maxRequest = 1 << 20
	// full is how many bytes may wait for a client before its next request is read.
	full      = 1 << 20
	writeStep = 256 << 10
)

// client is a connection. Its requests are answered one after the other, as the real server does.
type client struct {
	net.Conn
	server  *Server
	storage *Storage // nil: not registered
	more    bool     // the next request was read already, so that its answer can be sent with this one
	iterators
	blobs chan struct{} // has an element for each that is being sent

	label    atomic.Pointer[string]
	informed bool
	settled  atomic.Bool // it was informed, and has the answer

	mu      sync.Mutex // also taken while the lock of the storage is held
	out     []byte     // waits to be written
	spare   []byte
	writing bool      // a goroutine takes from out
	less    sync.Cond // out has become less, or the connection was closed
	reason  string    // why it was closed, "" while it is open
}

func newClient(conn net.Conn, s *Server) *client {
	c := &client{Conn: conn, server: s, blobs: make(chan struct{}, blobsAtOnce)}
	c.less.L = &c.mu
	return c
}

// close ends the connection, and keeps the first reason.
func (c *client) close(reason string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.end(reason)
}

// end is close while the lock is held.
func (c *client) end(reason string) {
	if c.reason == "" {
		c.reason = reason
		c.less.Broadcast()
		go c.Conn.Close() // TLS says goodbye, and may wait for that
	}
}

// push sends a message that the client has not asked for. It does not wait. If more is to follow, a short message may
// stay in the queue until then.
func (c *client) push(message []byte, more bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.out)+len(message) > c.server.limits.waiting {
		c.end("the client does not read its messages")
		return
	}
	c.out = append(c.out, message...)
	if n := len(c.out); !c.writing && n > 0 && (!more || n >= writeStep) {
		c.writing = true
		go c.write()
	}
}

// reply puts an answer into the queue; flush sends it.
func (c *client) reply(id, flag any, value any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.out = appendMessage(c.out, id, flag, ".reply", value)
}

// flush sends what waits. When another goroutine does that already, it waits until there is room for more.
func (c *client) flush() {
	c.mu.Lock()
	for c.writing && len(c.out) > full && c.reason == "" {
		c.less.Wait()
	}
	mine := !c.writing && len(c.out) > 0 && c.reason == ""
	c.writing = c.writing || mine
	c.mu.Unlock()
	if mine {
		c.write()
	}
}

// write writes until nothing waits.
func (c *client) write() {
	for {
		c.mu.Lock()
		b := c.out
		if len(b) == 0 || c.reason != "" {
			c.writing = false
			c.less.Broadcast()
			c.mu.Unlock()
			return
		}
		c.out, c.spare = c.spare[:0], nil
		c.less.Broadcast()
		c.mu.Unlock()
		c.send(b)
		if cap(b) <= full {
			c.mu.Lock()
			c.spare = b
			c.mu.Unlock()
		}
	}
}

// send sends bytes. Only one goroutine does so at a time, the one that has set writing.
func (c *client) send(b []byte) {
	for len(b) > 0 {
		_ = c.SetWriteDeadline(time.Now().Add(c.server.limits.step))
		n, err := c.Write(b[:min(writeStep, len(b))])
		if b = b[n:]; err != nil {
			c.close("the client does not read its messages: " + err.Error())
			return
		}
	}
}

// malformed is the error of a client that does not speak the protocol.
type malformed struct{ what string }

func (e *malformed) Error() string { return e.what }

// serve answers until the connection ends, and returns why.
func (c *client) serve(ctx context.Context) error {
	_ = c.SetDeadline(time.Now().Add(c.server.limits.step))
	if _, err := c.Write(append([]byte{0, 0, 0, byte(len(protocol))}, protocol...)); err != nil {
		return err
	}
	in := bufio.NewReader(c)
	hello, err := frame(in, nil, 16)
	switch {
	case err != nil:
		return err
	case string(hello) == "ruok": // ZEO's nagios plugin
		b, err := json.Marshal(c.server.ruok())
		if err == nil {
			_, err = c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...))
		}
		return errors.Join(err, io.EOF)
	case string(hello) != protocol:
		return &malformed{fmt.Sprintf("the client uses the protocol %q, not %s", hello, protocol)}
	}
	for request := []byte(nil); ; {
		if request, err = frame(in, request, maxRequest); err != nil {
			return err
		}
		c.more = hasFrame(in)
		if err := c.answer(ctx, request); err != nil {
			return err
		}
		if !c.more {
			c.flush()
			c.settled.Store(c.informed)
		}
	}
}

// frame reads a message of at most limit bytes: 4 bytes of length, big-endian, come before it. It uses buf if that is
// large enough.
func frame(in *bufio.Reader, buf []byte, limit uint32) ([]byte, error) {
	var head [4]byte
	if _, err := io.ReadFull(in, head[:]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size > limit {
		return nil, &malformed{fmt.Sprintf("a message of %d bytes", size)}
	}
	if uint32(cap(buf)) < size {
		buf = make([]byte, size)
	}
	buf = buf[:size]
	_, err := io.ReadFull(in, buf)
	return buf, err
}

// hasFrame reports whether a whole message was read ahead.
func hasFrame(in *bufio.Reader) bool {
	if in.Buffered() < 4 {
		return false
	}
	head, _ := in.Peek(4)
	return uint32(in.Buffered()-4) >= binary.BigEndian.Uint32(head)
}

// answer answers a request: the pickled tuple (id, async, method, arguments).
func (c *client) answer(ctx context.Context, request []byte) error {
	if id, ok := loadOf(request); ok && c.storage != nil {
		oid, tid := binary.BigEndian.Uint64(id[2:]), binary.BigEndian.Uint64(id[12:])
		begun := time.Now()
		err := c.load(id, filestorage.OID(oid), filestorage.TID(tid))
		c.server.count(begun)
		if err == errAnswered {
			return nil
		}
		return c.conclude(ctx, tuple{filestorage.OID(oid), filestorage.TID(tid)}, "loadBefore", false, nil, err)
	}
	message, err := pickle.Decode(request, prefixClass{})
	m, ok := message.(tuple)
	if err != nil || !ok || len(m) != 4 || !isPlain(m[0]) { // the reply repeats the id
		return &malformed{"a message that is not a call"}
	}
	if m[0] == int64(-1) { // it is alive
		return nil
	}
	name, _ := m[2].(string)
	args, ok := m[3].(tuple)
	if !ok {
		return &malformed{"a call without arguments"}
	}
	async := m[1] == true || m[1] == int64(1)
	do, ok := methods[name]
	if !ok || (c.storage == nil) != (name == "register") {
		return &malformed{fmt.Sprintf("the unknown method %q", name)}
	}
	begun := time.Now()
	value, err := do(c, ctx, m[0], args)
	c.server.count(begun)
	return c.conclude(ctx, m[0], name, async, value, err)
}

// conclude sends what a method has returned.
func (c *client) conclude(ctx context.Context, id any, method string, async bool, value any, err error) error {
	var remote *remoteError
	switch {
	case err == errAnswered: // it is the value itself
		return nil
	case err == nil && !async:
		c.reply(id, 0, value)
	case err == nil:
	case ctx.Err() != nil:
		return ctx.Err()
	case async: // as the real server: the client would never learn of it
		return err
	case errors.As(err, &remote):
		c.reply(id, 2, tuple{remote.class, remote.args})
	default:
		c.server.Log.Error("a request of a client failed", "client", c, "method", method, "err", err)
		c.reply(id, 2, tuple{"ZODB.POSException.StorageError", tuple{err.Error()}})
	}
	return nil
}

func (c *client) name() node.Client {
	n := node.Client{Address: c.RemoteAddr().String()}
	if l := c.label.Load(); l != nil {
		n.Label = *l
	}
	if n.Address == "" || n.Address == "@" { // of a Unix socket
		n.Address = c.LocalAddr().String()
	}
	return n
}

func (c *client) String() string { return c.name().String() }

// idOf returns the number in the 8 bytes of an oid or tid.
func idOf(v any) (uint64, bool) {
	b, ok := v.([]byte)
	if !ok || len(b) != 8 {
		return 0, false
	}
	return binary.BigEndian.Uint64(b), true
}
