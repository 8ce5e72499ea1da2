//go:build unix

package filestorage

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/kernel"
)

// Lock is FileStorage's lock on a Data.fs that is open for writing: an flock on Data.fs.lock, which contains "
// <pid>\n" and is never removed (zc.lockfile). The holder is the only writer. Readers take no lock. The kernel
// releases it when the process ends.
type Lock struct {
	f *os.File // nil when released
}

// LockedError reports that another process has a Data.fs open for writing. It is of the kind fault.Busy.
type LockedError struct {
	Path string // of the lock file; of the Data.fs when that process holds no lock of this name
	PID  int    // of the holder, from the lock file; 0 when it is not known
}

func (e *LockedError) Error() string {
	if filepath.Ext(e.Path) != lockExt {
		return fmt.Sprintf("%s is open for writing in %s, which opened it under another name", e.Path, e.Holder())
	}
	return fmt.Sprintf("%s is locked by %s", e.Path, e.Holder())
}

// Holder returns the process in words.
func (e *LockedError) Holder() string {
	if e.PID == 0 {
		return "another process"
	}
	return fmt.Sprintf("process %d", e.PID)
}

// Find returns the command that shows the process.
func (e *LockedError) Find() string {
	if e.PID == 0 {
		return "fuser -v " + strings.TrimSuffix(e.Path, lockExt)
	}
	return fmt.Sprintf("ps -p %d", e.PID)
}

// Unwrap makes a LockedError match fault.Busy, with a remedy.
func (e *LockedError) Unwrap() error {
	return (&fault.Error{Kind: fault.Busy}).Keeping("nothing was changed").
		Remedy("wait for the process that has the Data.fs open for writing to exit\n" +
			"otherwise stop that process; do not remove the lock file")
}

const lockExt = ".lock"

// AcquireLock takes the lock of the Data.fs at dataPath, and waits 10 ms at most. It fails with a *LockedError when
// any process, this one included, holds the lock or has the file open for writing.
func AcquireLock(dataPath string) (*Lock, error) {
	path := dataPath + lockExt
	// Not truncated: before flock succeeds, the content is the holder's.
	f, err := durable.Open(path, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return nil, err
	}
	err = durable.Flock(f, unix.LOCK_EX|unix.LOCK_NB)
	for i := 0; i < 10 && errors.Is(err, unix.EWOULDBLOCK); i++ { // LockHolder has it for some microseconds
		time.Sleep(time.Millisecond)
		err = durable.Flock(f, unix.LOCK_EX|unix.LOCK_NB)
	}
	if err != nil {
		defer f.Close()
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, &LockedError{Path: path, PID: readPID(f)}
		}
		return nil, &fs.PathError{Op: "flock", Path: path, Err: err}
	}
	if isSame, err := isAt(f, path); err != nil {
		f.Close()
		return nil, err
	} else if !isSame { // HoldLock removed it meanwhile
		f.Close()
		return AcquireLock(dataPath)
	}
	if isWritten(dataPath) {
		f.Close()
		return nil, &LockedError{Path: dataPath}
	}
	content := fmt.Appendf(nil, " %d\n", os.Getpid())
	_, err = f.WriteAt(content, 0)
	if err == nil {
		err = f.Truncate(int64(len(content)))
	}
	if err == nil {
		err = durable.InheritForServer(f, dataPath)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return &Lock{f: f}, nil
}

// isWritten reports whether any process has the file open for writing. A server that knows it by another name (a
// symbolic link, a bind mount of a container) holds another lock. The kernel grants a read lease only for a file that
// nobody has open for writing. The answer is no where a refusal shows nothing, as on NFS, and to users who do not own
// the file: there the lock is the only guard.
func isWritten(path string) bool {
	f, err := durable.Open(path, os.O_RDONLY, 0)
	if err != nil {
		return false
	}
	defer f.Close() // ends the lease
	// A child that is being started has all files of its parent for a moment.
	for i := range 100 {
		if err = kernel.LeaseRead(f); !errors.Is(err, unix.EAGAIN) || i == 0 && kernel.RefusesLeases(f) {
			return false
		}
		time.Sleep(10 * time.Millisecond)
	}
	return true
}

func isAt(f *os.File, path string) (bool, error) {
	own, err := f.Stat()
	there, lerr := os.Lstat(path)
	if err = errors.Join(err, lerr); errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESTALE) {
		return false, nil
	}
	return err == nil && os.SameFile(own, there), err
}

// HoldLock is AcquireLock for the time of one command, on a Data.fs that no server may use at all. If there was no
// lock file, release removes it again.
func HoldLock(dataPath string) (release func() error, err error) {
	path := dataPath + lockExt
	_, err = os.Lstat(path)
	isNew := errors.Is(err, fs.ErrNotExist)
	l, err := AcquireLock(dataPath)
	if err != nil {
		return nil, err
	}
	return func() error {
		if isNew { // while it is held: who opened the file before cannot take the lock
			err = durable.Remove(path)
		}
		return errors.Join(err, l.Release())
	}, nil
}

// Release releases the lock and leaves the file, as zc.lockfile does. A second call does nothing.
func (l *Lock) Release() error {
	f := l.f
	if l.f = nil; f == nil {
		return nil
	}
	// A child may hold the descriptor between fork and exec, so Close alone might not release the lock.
	return errors.Join(durable.Flock(f, unix.LOCK_UN), f.Close())
}

// LockHolder reports whether any process, this one included, holds the lock of the Data.fs at dataPath, or has the
// file open for writing. pid is the number in the lock file, 0 when it is not known. LockHolder creates and changes no
// file.
//
// It takes a shared lock for some microseconds. A FileStorage that is opened for writing in that time fails, so do not
// call it in a tight loop.
func LockHolder(dataPath string) (pid int, held bool, err error) {
	path := dataPath + lockExt
	f, err := durable.Open(path, os.O_RDONLY|unix.O_NOFOLLOW, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, isWritten(dataPath), nil
	}
	if err != nil {
		return 0, false, err
	}
	defer f.Close()
	switch err := durable.Flock(f, unix.LOCK_SH|unix.LOCK_NB); {
	case errors.Is(err, unix.EWOULDBLOCK):
		return readPID(f), true, nil
	case err != nil:
		return 0, false, &fs.PathError{Op: "flock", Path: path, Err: err}
	}
	err = durable.Flock(f, unix.LOCK_UN) // now: the next look may take a second
	return 0, isWritten(dataPath), err
}

// CheckLock fails when AcquireLock would. It takes the lock no longer than LockHolder does.
func CheckLock(dataPath string) error {
	pid, held, err := LockHolder(dataPath)
	switch {
	case !held:
		return err
	case pid == 0:
		return &LockedError{Path: dataPath}
	}
	return &LockedError{Path: dataPath + lockExt, PID: pid}
}

// LockPID returns the number in the lock file of the Data.fs at dataPath, 0 for none. That process may have ended.
func LockPID(dataPath string) int {
	f, err := durable.Open(dataPath+lockExt, os.O_RDONLY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return 0
	}
	defer f.Close()
	return readPID(f)
}

// readPID returns the number that the lock file begins with, 0 for none.
func readPID(f *os.File) (pid int) {
	if _, err := fmt.Fscan(io.NewSectionReader(f, 0, 32), &pid); err != nil {
		return 0
	}
	return pid
}
