// Package lockfile knows who holds a lock of a repository, and frees those that a file server keeps for a dead master.
package lockfile

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/kernel"
	"zodbrepl/internal/sys/nodename"
	"zodbrepl/internal/text/plain"
)

// Holder is the process that has written itself into a lock. A field that is not known is empty.
type Holder struct{ PID, Host string }

func (h Holder) String() string {
	switch {
	case h.PID == "":
		return "another process"
	case h.Host == "":
		return "process " + plain.Line(h.PID)
	}
	return plain.Line("process " + h.PID + " on " + h.Host)
}

// The refusal of a lock matches ErrElsewhere if its holder is known to be on another host, and otherwise ErrHere.
var (
	ErrElsewhere = errors.New("another host holds the lock")
	ErrHere      = errors.New("another process holds the lock")
)

// IsElsewhere reports whether the holder is known to be on another host.
func (h Holder) IsElsewhere(ctx context.Context) bool {
	host, err := nodename.Get(ctx)
	return h.Host != "" && err == nil && h.Host != host
}

// attribute repeats the content of a lock on CIFS, where no other process can read a locked file.
const attribute = "user.zodbrepl.holder"

// Sign writes this process into a lock that it holds: a line with its id, and one with its host if other hosts may see
// the file. The lock is never empty on the way.
func Sign(f *os.File, host string) {
	text, isLocal := fmt.Appendf(nil, "%d\n", os.Getpid()), kernel.IsLocal(f)
	if host != "" && !isLocal {
		text = fmt.Appendln(text, host)
	}
	if _, err := f.WriteAt(text, 0); err == nil {
		_ = f.Truncate(int64(len(text)))
	}
	if !isLocal && kernel.IsShared(f) {
		if _ = f.Sync(); !kernel.IsNFS(f) {
			_ = unix.Fsetxattr(int(f.Fd()), attribute, text, 0)
		}
	}
}

// HolderOf reads what Sign has written.
func HolderOf(f *os.File) (h Holder) {
	text := make([]byte, 128)
	n, err := f.ReadAt(text, 0)
	if os.IsPermission(err) {
		n, _ = unix.Fgetxattr(int(f.Fd()), attribute, text)
	}
	lines := strings.Split(string(text[:max(n, 0)]), "\n")
	if h.PID = lines[0]; len(lines) > 2 {
		h.Host = lines[1]
	}
	return h
}

// HolderAt is HolderOf for a path.
func HolderAt(path string) Holder {
	f, err := durable.Open(path, os.O_RDONLY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return Holder{}
	}
	defer f.Close()
	return HolderOf(f)
}
