//go:build unix

package filestorage

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/kernel"
)

// Server is what is known of the process that holds the lock of a Data.fs. The zero Server writes to that file, or
// does not run.
type Server struct {
	// Astray: it commits into another file, because Data.fs was replaced or deleted under it. Those commits are lost
	// when it stops.
	Astray bool
	// PID and File are that process and the path below /proc of that file; 0 and "" if this user cannot see them.
	PID  int
	File string
	// Unexamined: Data.fs is not the known file, and nothing shows which of the two the server has open.
	Unexamined bool
}

// KnownFile is the file that a Data.fs was when it was last backed up. The zero KnownFile is none.
type KnownFile struct {
	Inode uint64
	// Is reports whether a file with that inode number has the content: the numbers are used again.
	Is func(*File) bool
}

// A pack closes Data.fs and opens the next one, and a server takes the lock before it opens the file. So what looks
// wrong is looked at again: twice if its open file shows it, and otherwise for a second.
const (
	serverPause = 25 * time.Millisecond
	serverLooks = 40
)

// FindServer finds out whether the server of the Data.fs at path writes to that file. It changes nothing.
//
// Usually it reads the lock file and the first open files of the process named there. If that process cannot be seen,
// it reads the beginning of Data.fs.tmp. Only if that, or the inode of Data.fs, gives a reason, it tries the
// lock, as LockHolder does, and looks at all processes.
func FindServer(ctx context.Context, path string, known KnownFile) (Server, error) {
	return serverSearch{path: path, known: known, proc: "/proc"}.find(ctx)
}

type serverSearch struct {
	path  string
	known KnownFile
	proc  string
}

func (s serverSearch) find(ctx context.Context) (Server, error) {
	for looks := 0; ; looks++ {
		found := s.look()
		if !found.Astray || looks >= serverLooks || found.File != "" && looks >= 2 {
			return found, nil
		}
		if err := clock.Sleep(ctx, serverPause); err != nil {
			return Server{}, err
		}
	}
}

func (s serverSearch) look() Server {
	var files dataFiles
	files.name = filepath.Base(s.path)
	lock, err := durable.Open(s.path+lockExt, os.O_RDONLY|unix.O_NOFOLLOW, 0)
	if err == nil {
		defer lock.Close()
		files.lock, _ = lock.Stat()
		files.pid = readPID(lock)
	}
	files.noLock = errors.Is(err, fs.ErrNotExist)
	files.data, _ = os.Stat(s.path)
	if found, ok := s.examine(files.pid, files); ok {
		return found
	}
	replaced := files.data == nil || s.known.Inode != 0 && inodeOf(files.data) != s.known.Inode
	staged := s.readStaged()
	if !replaced && staged <= stagedThere {
		return Server{}
	}
	if files.lock != nil && !isHeld(lock) || files.noLock && s.isPacked() {
		return Server{}
	}
	if found, ok := s.examineAll(files); ok {
		return found
	}
	if files.lock == nil {
		return Server{Unexamined: replaced && !files.noLock}
	}
	written, known := s.isOpenForWriting()
	switch {
	case known && written:
		return Server{}
	case staged == stagedElsewhere, staged != noStaging && (known || files.data == nil):
		return Server{Astray: true}
	}
	return Server{Unexamined: replaced}
}

// isPacked reports whether the known file has the name that a pack gives it.
func (s serverSearch) isPacked() bool {
	old, err := os.Stat(s.path + ".old")
	return err == nil && inodeOf(old) == s.known.Inode
}

func inodeOf(fi fs.FileInfo) uint64 { return fi.Sys().(*syscall.Stat_t).Ino }

// isHeld reports whether another open file has the lock. The caller closes lock.
func isHeld(lock *os.File) bool {
	err := durable.Flock(lock, unix.LOCK_SH|unix.LOCK_NB)
	if err == nil {
		_ = durable.Flock(lock, unix.LOCK_UN)
	}
	return errors.Is(err, unix.EWOULDBLOCK)
}

// isOpenForWriting asks the kernel by a lease, which sees every container. It answers only the owner of the file.
func (s serverSearch) isOpenForWriting() (written, known bool) {
	f, err := durable.Open(s.path, os.O_RDONLY, 0)
	if err != nil {
		return false, false
	}
	defer f.Close() // ends the lease
	if !kernel.IsLocal(f) {
		return false, false
	}
	err = kernel.LeaseRead(f)
	written = errors.Is(err, unix.EAGAIN)
	return written, written || err == nil
}

// staging is what Data.fs.tmp shows. FileStorage collects the records of each transaction there, from the beginning of
// the file on. A record has the tid, and the position at which the server's Data.fs ended.
type staging int

const (
	noStaging       staging = iota // there is no such file: no FileStorage has run here
	stagedThere                    // nothing contradicts Data.fs
	stagedNext                     // a transaction after the end of Data.fs: running, aborted, or committed elsewhere
	stagedElsewhere                // a new transaction for a file with another end
)

func (s serverSearch) readStaged() staging {
	tmp, err := durable.Open(s.path+".tmp", os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return noStaging
	} else if err != nil {
		return stagedThere
	}
	defer tmp.Close()
	var b [DataHeaderSize]byte
	staged, err := tmp.Stat()
	if _, rerr := readAt(tmp, b[:], 0); err != nil || rerr != nil {
		return stagedThere
	}
	var h DataHeader
	h.decode(b[:])
	f, err := durable.Open(s.path, os.O_RDONLY, 0)
	if err != nil {
		return stagedThere
	}
	defer f.Close()
	// A pack changes the positions, but renames the file after the last transaction was staged.
	data, err := f.Stat()
	if err != nil || !staged.ModTime().After(kernel.Changed(data.Sys().(*syscall.Stat_t))) {
		return stagedThere
	}
	last, ok, err := NewPart(OSFile{f}, s.path, MagicSize).LastBefore(data.Size())
	switch {
	case err != nil || !ok && data.Size() > MagicSize || h.TID <= last.TID:
		return stagedThere
	case h.TxnPos == uint64(data.Size()):
		return stagedNext
	}
	return stagedElsewhere
}
