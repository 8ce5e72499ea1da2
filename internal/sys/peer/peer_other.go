//go:build !linux

package peer

import (
	"errors"
	"net"

	"golang.org/x/sys/unix"
)

// KnowsTCP says whether this system reports the user of a TCP connection.
const KnowsTCP = false

func ofTCP(_, _ *net.TCPAddr) (uint32, error) {
	return 0, errors.New("this system does not report the user of a TCP connection")
}

func ofDescriptor(fd int) (uint32, error) {
	cred, err := unix.GetsockoptXucred(fd, unix.SOL_LOCAL, unix.LOCAL_PEERCRED)
	if err != nil {
		return 0, err
	}
	return cred.Uid, nil
}
