package durable

import (
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// leaseLimit is longer than a file server takes to give up a client that does not return a lease.
const leaseLimit = 3 * time.Minute

// awaitLease repeats an open while the kernel recalls a lease, as an open without O_NONBLOCK would wait for that. The
// NFS and Samba servers of this host hold leases for their clients.
func awaitLease(open func() error) error {
	for waited, pause := time.Duration(0), time.Millisecond; ; pause = min(2*pause, 100*time.Millisecond) {
		if err := Uninterrupted(open); !errors.Is(err, unix.EAGAIN) || waited > leaseLimit {
			return err
		}
		time.Sleep(pause)
		waited += pause
	}
}

// Flock is flock(2). For a lock that another process holds it returns EWOULDBLOCK, also where CIFS answers EACCES.
func Flock(f *os.File, how int) error {
	err := Uninterrupted(func() error { return unix.Flock(int(f.Fd()), how) })
	if err == unix.EACCES {
		return unix.EWOULDBLOCK
	}
	return err
}
