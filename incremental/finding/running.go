package finding

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/nodename"
	"zodbrepl/internal/sys/timeout"
)

// runningExt is that of a finding which an examination stores before it begins, and keeps flock'ed. It counts once
// that process is gone.
const runningExt = ".running"

var errKilled = errors.New("it was killed, perhaps for lack of memory, or the host went down")

// Begin records that an examination runs, of a kind that IsUnfinished. If the process is killed before it calls end,
// that is a finding on this host. The record must be of one local directory.
func (r *Record) Begin(ctx context.Context, kind Kind, depth Depth, subject string) (end func(), _ error) {
	d := r.repo
	if d.place == nil {
		d = r.data
	}
	dir, isLocal := d.place.(backend.Dir)
	if !isLocal || !kind.IsUnfinished() {
		return nil, errors.ErrUnsupported
	}
	found := New(kind, depth, subject, errKilled).here(ctx)
	f, err := d.write(ctx, found, runningExt+".new") // no reader sees it without its lock
	if err != nil {
		return nil, err
	}
	temp := f.path()
	f.name = strings.TrimSuffix(f.name, ".new")
	lock, err := durable.Open(dir.Path(temp), os.O_RDWR|unix.O_NOFOLLOW, 0)
	if err == nil {
		err = unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	}
	if err == nil {
		err = dir.Rename(ctx, temp, f.path())
	}
	end = func() {
		_ = dir.Remove(context.WithoutCancel(ctx), temp, f.path()) // one that stays is reported
		lock.Close()
	}
	if err != nil {
		end()
		return nil, err
	}
	earlier := 0
	_ = r.remove(ctx, func(o file) bool { // of the runs that were killed before, one is enough
		isSame := o.isRunning() && o.Kind == kind && o.Depth == depth && o.Subject == subject
		if isSame {
			earlier++
		}
		return isSame && earlier > 1
	})
	return end, nil
}

func (f file) isRunning() bool { return strings.HasSuffix(f.name, runningExt) }

// readKilled reads the file of an examination, and reports whether its process was killed. Only its own host can rely
// on the lock. A run removes the file before it unlocks it, so the lock is tested first.
func (f *file) readKilled(ctx context.Context) bool {
	dir := f.in.place.String()
	if !filepath.IsAbs(dir) {
		return false
	}
	path := filepath.Join(dir, f.path())
	isHeld, err := timeout.Get(ctx, timeout.Limit{Where: f.in, After: 10 * time.Second},
		func() (bool, error) { return backend.ProbeLock(path) }, nil)
	if f.err = err; err != nil || isHeld {
		return err != nil && !errors.Is(err, os.ErrNotExist)
	}
	host, _ := nodename.Get(ctx)
	f.err = f.read(ctx)
	return f.Host == host || f.err != nil && !errors.Is(f.err, os.ErrNotExist)
}
