package sshtest

import (
	"net"
	"sync"
)

// line is the server's end of a connection. It can fall silent, as a host does that lost its power or its network.
type line struct {
	net.Conn
	once  sync.Once
	mute  chan struct{} // closed when the line falls silent
	end   chan struct{} // closed with the connection
	ended sync.Once
}

func newLine(c net.Conn) *line {
	return &line{Conn: c, mute: make(chan struct{}), end: make(chan struct{})}
}

func (l *line) silence() { l.once.Do(func() { close(l.mute) }) }

// hold waits for the end of a silent connection. It reports whether the connection was silent.
func (l *line) hold() bool {
	select {
	case <-l.mute:
		<-l.end
		return true
	default:
		return false
	}
}

func (l *line) Read(p []byte) (int, error) {
	n, err := l.Conn.Read(p)
	if l.hold() {
		return 0, net.ErrClosed
	}
	return n, err
}

func (l *line) Write(p []byte) (int, error) {
	if l.hold() {
		return 0, net.ErrClosed
	}
	return l.Conn.Write(p)
}

func (l *line) Close() error {
	l.ended.Do(func() { close(l.end) })
	return l.Conn.Close()
}
