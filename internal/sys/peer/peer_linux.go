package peer

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// KnowsTCP says whether this system reports the user of a TCP connection.
const KnowsTCP = true

// ofTCP returns the owner of the socket that is connected from one address to another.
func ofTCP(from, to *net.TCPAddr) (uid uint32, err error) {
	for range 3 { // the kernel may skip a row while other sockets close
		if from.IP.To4() != nil {
			uid, err = find("/proc/self/net/tcp", column(from.IP.To4(), from.Port)+" "+column(to.IP.To4(), to.Port))
			if !errors.Is(err, ErrElsewhere) {
				return uid, err
			}
		}

		// A socket of IPv6 may be connected to an address of IPv4.
		uid, err = find("/proc/self/net/tcp6", column(from.IP.To16(), from.Port)+" "+column(to.IP.To16(), to.Port))
		if !errors.Is(err, ErrElsewhere) && !errors.Is(err, fs.ErrNotExist) {
			return uid, err
		}
	}
	return 0, ErrElsewhere
}

// column returns an address as the tables have it: words of 32 bits in the byte order of the host, and the port.
func column(ip net.IP, port int) (text string) {
	for word := range slices.Chunk(ip, 4) {
		text += fmt.Sprintf("%08X", binary.NativeEndian.Uint32(word))
	}
	return fmt.Sprintf("%s:%04X", text, port)
}

// find returns the owner of a socket in a table, whose rows are:
//
//	slot: local remote state queues timer retransmits uid probes inode ...
func find(table, addresses string) (uint32, error) {
	f, err := os.Open(table)
	if err != nil {
		return 0, err
	}
	defer f.Close()

	rows, start := bufio.NewScanner(f), ": "+addresses+" "
	for rows.Scan() {
		_, rest, isMatch := strings.Cut(rows.Text(), start)
		// A socket that its process has closed has no inode, and may show root as its owner.
		if fields := strings.Fields(rest); isMatch && len(fields) > 6 && fields[6] != "0" {
			uid, err := strconv.ParseUint(fields[4], 10, 32)
			return uint32(uid), err
		}
	}
	return 0, cmp.Or(rows.Err(), ErrElsewhere)
}

func ofDescriptor(fd int) (uint32, error) {
	cred, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil {
		return 0, err
	}
	return cred.Uid, nil
}
