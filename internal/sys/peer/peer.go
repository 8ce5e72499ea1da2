// Package peer asks the kernel which user of this host is at the other end of a connection. The answer is the user who
// made the socket, so a proxy or a tunnel counts with its own user.
package peer

import (
	"errors"
	"net"
)

// ErrElsewhere is the error for a peer on another host or in another network namespace, or one that has disconnected.
var ErrElsewhere = errors.New("it is not a process of this host")

// UID returns the user at the other end of a connection over a Unix socket or TCP.
func UID(conn net.Conn) (uint32, error) {
	if conn, ok := conn.(*net.UnixConn); ok {
		return ofSocket(conn)
	}
	local, _ := conn.LocalAddr().(*net.TCPAddr)
	remote, _ := conn.RemoteAddr().(*net.TCPAddr)
	if local == nil || remote == nil || !remote.IP.IsLoopback() && !remote.IP.Equal(local.IP) {
		return 0, ErrElsewhere
	}
	return ofTCP(remote, local)
}

func ofSocket(conn *net.UnixConn) (uid uint32, err error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return 0, err
	}
	closed := raw.Control(func(fd uintptr) { uid, err = ofDescriptor(int(fd)) })
	return uid, errors.Join(closed, err)
}
