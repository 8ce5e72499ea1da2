package s3

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"golang.org/x/sys/unix"
)

// gauge is a request's body that reports its progress to the uplink.
type gauge struct {
	io.ReadCloser
	size int64
	read atomic.Int64
}

// option makes a request of the SDK belong to the transfer.
func (t *transfer) option(o *s3.Options) {
	w := o.HTTPClient.(wire)
	w.transfer = t
	o.HTTPClient = w
}

// gauged returns a request that is sampled until stop.
func (t *transfer) gauged(req *http.Request) (_ *http.Request, stop func()) {
	if t == nil || req.ContentLength <= 0 {
		return req, func() {}
	}
	g := &gauge{ReadCloser: req.Body, size: req.ContentLength}
	sampling, stop := context.WithCancel(req.Context())
	req = req.WithContext(httptrace.WithClientTrace(req.Context(), &httptrace.ClientTrace{
		GotConn: func(c httptrace.GotConnInfo) { go g.watch(sampling, t, c.Conn) }}))
	req.Body = g
	return req, stop
}

func (g *gauge) Read(p []byte) (int, error) {
	n, err := g.ReadCloser.Read(p)
	g.read.Add(int64(n))
	return n, err
}

func (g *gauge) watch(ctx context.Context, t *transfer, conn net.Conn) {
	for before := int64(0); ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(sampleEvery):
		}
		delivered := g.read.Load() - unacknowledged(conn)
		t.sample(delivered-before, delivered < g.size)
		before = delivered
	}
}

// unacknowledged returns the bytes in the send buffer of a connection, which can hold a whole blob. Only Linux reports
// them; elsewhere they count as delivered.
func unacknowledged(conn net.Conn) int64 {
	if secure, ok := conn.(*tls.Conn); ok {
		conn = secure.NetConn()
	}
	var n int
	if socket, ok := conn.(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { // it fails for a closed connection
				n, _ = unix.IoctlGetInt(int(fd), unix.TIOCOUTQ)
			})
		}
	}
	return int64(n)
}
