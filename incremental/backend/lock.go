package backend

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/incremental/backend/lockfile"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/kernel"
	"zodbrepl/internal/sys/nodename"
	"zodbrepl/internal/sys/timeout"
)

// Lock keeps other runs from changing the same thing until it is closed or its process ends.
type Lock struct {
	f    *os.File
	host string // the node name, for other hosts that find the lock taken; "": not known
	told bool   // the process's id is in it
	died bool
}

// Died reports whether the process that held the lock before has died while it held it.
func (l *Lock) Died() bool { return l.died }

// LockFile takes the flock of the file at path in a repository, and writes the process's id into it. It makes the file
// when it is missing, and never removes it. When another process has the lock, the error is of the kind fault.Busy and
// names that process.
func LockFile(ctx context.Context, path, what string) (*Lock, error) {
	return announced(lockFile(ctx, path, what))
}

// LockBeside is LockFile for a file beside a Data.fs, whose path is that of Data.fs and ext.
func LockBeside(ctx context.Context, data, ext, what string) (*Lock, error) {
	return announced(lock(ctx, data+ext, what, func(f *os.File) error { return durable.InheritForRecord(f, data) }))
}

// IsLocked reports whether another process has the lock of a file. Services ask several times a second: while there is
// no file, it must cost next to nothing.
func IsLocked(path string) bool {
	held, _ := ProbeLock(path)
	return held
}

// ProbeLock is IsLocked with the reason why the answer is not known.
func ProbeLock(path string) (held bool, err error) {
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	f, err := durable.Open(path, os.O_RDONLY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return false, err
	}
	defer f.Close()
	if err = durable.Flock(f, unix.LOCK_SH|unix.LOCK_NB); err == unix.EWOULDBLOCK {
		return true, nil
	}
	return false, err
}

func announced(l *Lock, err error) (*Lock, error) {
	if err == nil {
		l.Announce()
	}
	return l, err
}

// FirstAnswer is how long the file system of a repository may take to answer a command's first request.
const FirstAnswer = 40 * time.Second

// lockFile ends with an error where the file system hangs: a lock is the first thing that a command takes there.
// Otherwise each run of cron would leave one more process behind.
func lockFile(ctx context.Context, path, what string) (*Lock, error) {
	dir := Dir(filepath.Dir(path))
	take := func() (*Lock, error) {
		if err := durable.MustBeMounted(string(dir)); err != nil {
			return nil, err
		}
		return lock(ctx, path, what, func(f *os.File) error {
			mode := FileMode
			if fi, err := os.Stat(string(dir)); err == nil { // who may write into the directory may take the lock
				mode |= fi.Mode() & 0o020
			}
			return dir.giveRights(f, mode)
		})
	}
	l, err := timeout.Get(context.Background(), timeout.Limit{Where: dir, After: FirstAnswer}, take,
		func(l *Lock) { l.Close() })
	if isOneOf(err, fs.ErrNotExist, unix.ENOTDIR) {
		err = dir.explain(err)
	} else if errors.Is(err, fs.ErrPermission) && unix.Access(string(dir), unix.W_OK) != nil {
		err = dir.ExplainWrite(err)
	}
	return l, err
}

// lock takes the lock of a file to which rights gives the owner and the mode, so that the next run of another account
// can take it too.
func lock(ctx context.Context, path, what string, rights func(*os.File) error) (*Lock, error) {
	f, err := durable.Open(path, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW, FileMode)
	if errors.Is(err, unix.ELOOP) {
		return nil, fault.New(nil, "%s: %s is a symbolic link, not a lock", what, path).
			Keeping("nothing was changed").Remedy("remove the link")
	}
	if err != nil {
		return nil, err
	}
	if err := durable.Flock(f, unix.LOCK_EX|unix.LOCK_NB); err != nil {
		defer f.Close()
		if !errors.Is(err, unix.EWOULDBLOCK) {
			return nil, fmt.Errorf("flock %s: %w", path, err)
		}
		holder := lockfile.HolderOf(f)
		busy := fault.New(errors.Join(fault.Busy, lockfile.ErrHere), "%s: in use by %s, which holds the lock %s",
			what, holder, path).Keeping("nothing was changed").Remedy("wait for that run to finish")
		if holder.IsElsewhere(ctx) {
			busy.Kind = errors.Join(fault.Busy, lockfile.ErrElsewhere)
			busy.Remedy("if that host is running, wait for that run to finish\n"+
				"if it is off, the file server may keep its lock: rm %s", fault.Quote(path))
		}
		return nil, busy
	}
	if err := rights(f); err != nil {
		f.Close()
		return nil, err
	}
	fi, err := f.Stat()
	host, _ := nodename.Get(ctx)
	return &Lock{f: f, host: host, died: err == nil && fi.Size() > 0}, nil // the id is of a process that is no more
}

// Announce writes the process's id into the lock, for whom it keeps out. The lock is never empty on the way: a process
// that dies here leaves the one before it as died, too.
func (l *Lock) Announce() {
	if !l.told {
		l.told = true
		lockfile.Sign(l.f, l.host)
	}
}

func (l *Lock) hush() {
	if l.told && l.f.Truncate(0) == nil {
		l.told = false
	}
}

// Close releases the lock.
func (l *Lock) Close() error {
	l.hush()
	// A child of ours might have the descriptor for a moment between fork and exec; unlocking frees it there too.
	return errors.Join(unix.Flock(int(l.f.Fd()), unix.LOCK_UN), l.f.Close())
}

// TryLock reports whether this account could take the lock with that name now, and changes nothing. While there is no
// such file, whoever can make a file there can take it.
func (d Dir) TryLock(ctx context.Context, name string) error {
	if _, err := os.Lstat(d.Path(name)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	l, err := lockFile(ctx, d.Path(name), "repository "+string(d))
	if err == nil {
		err = l.Close()
	}
	return d.ExplainWrite(err)
}

// Lock is LockFile for a file in d, but writes nothing until the lock is announced: a run that finds nothing to do
// changes nothing. On NFS and CIFS it is announced at once, so that other hosts know whose it is.
func (d Dir) Lock(ctx context.Context, name string) (*Lock, error) {
	l, err := lockFile(ctx, d.Path(name), "repository "+string(d))
	if err == nil && kernel.IsShared(l.f) {
		l.Announce()
	} else if err == nil && l.died {
		_ = l.f.Truncate(0) // whoever reads the id would look for that process
	}
	return l, d.ExplainWrite(err)
}
