package lockfile

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/incremental/history"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/kernel"
	"zodbrepl/internal/sys/timeout"
)

// Running is the name of the lock that a repository has while a live backup runs.
const Running = "zodbrepl.running.lock"

// Aside is the name of the lock that a command holds while it needs a repository for itself: a handover, or a recovery
// in place. A live backup waits meanwhile, and continues when that command ends or dies.
const Aside = "zodbrepl.handover.lock"

// Writing is the name of the lock of the run that changes a repository.
const Writing = "zodbrepl.lock"

const (
	// farewell is the time that a former master which is alive has to release its locks.
	farewell = 10 * time.Second
	pause    = 200 * time.Millisecond
)

// Succession is the promotion of this host, whose repository the former master may have used too.
type Succession struct {
	Repository string
	History    *history.Log // of the repository
	Epoch      int
	Former     string // the host that was the master; "": it is not known
	Log        *slog.Logger
}

// FreeLocks removes the locks that the former master has held since before the promotion, on NFS and CIFS. An NFS 3
// server would keep them until that host boots again. If the host is only cut off, it is the log that stops it.
//
// A crash or a failure leaves some of the locks, for the next run. The error is only that of a mount that hangs.
func (s Succession) FreeLocks(ctx context.Context) error {
	return timeout.Do(ctx, timeout.Limit{Where: timeout.Path(s.Repository), After: 4 * farewell}, func() error {
		dir, err := durable.OpenDir(s.Repository)
		if err == nil {
			if kernel.IsShared(dir) {
				err = s.free(ctx, dir)
			}
			dir.Close()
		}
		if err != nil { // the backup reports what is in its way
			s.Log.Info("cannot free the locks of the former master", "repository", s.Repository, "err", err)
		}
		return nil
	})
}

func (s Succession) free(ctx context.Context, dir *os.File) error {
	zero := history.Name{Epoch: s.Epoch}
	if _, err := s.History.Read(ctx, zero.Next()); err == nil { // this host has had the locks since
		return nil
	}
	sight := s.History.Sight(ctx, history.Line{}, history.Hint{})
	if sight.Err != nil || sight.Hint().Head.Compare(zero) > 0 { // also if another host was promoted since
		return sight.Err
	}
	promotion, err := os.Stat(filepath.Join(s.Repository, zero.Path()))
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // the first backup may have to record it
		return err
	}
	// Otherwise a second run could remove the lock that the first has just created. On these mounts, the lock of a
	// directory does not reach the server.
	if stopped := clock.Poll(ctx, 3*farewell, pause, func() bool {
		err = durable.Flock(dir, unix.LOCK_EX|unix.LOCK_NB)
		return err != unix.EWOULDBLOCK
	}); err != nil {
		return errors.Join(stopped, err)
	}
	left, _ := fs.Glob(os.DirFS(s.Repository), "zodbrepl*.lock")
	if err := clock.Poll(ctx, farewell, pause, func() bool {
		left = slices.DeleteFunc(left, func(name string) bool { return !s.isLeft(ctx, dir, name, promotion) })
		return len(left) == 0
	}); err != nil {
		return err
	}
	for _, name := range left {
		path := filepath.Join(s.Repository, name)
		s.Log.Info("removing a lock of the former master", "file", path)
		if err := durable.Remove(path); err != nil {
			return err
		}
	}
	return nil
}

// isLeft reports whether the former master holds a lock. Earlier releases do not name their host. Both times are those
// of the server.
func (s Succession) isLeft(ctx context.Context, dir *os.File, name string, promotion fs.FileInfo) bool {
	f, err := durable.OpenAt(dir, name, os.O_RDWR, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	if fi, err := f.Stat(); err != nil || promotion != nil && fi.ModTime().After(promotion.ModTime()) {
		return false
	}
	if h := HolderOf(f); h.Host != "" && (!h.IsElsewhere(ctx) || s.Former != "" && h.Host != s.Former) {
		return false
	}
	defer durable.Flock(f, unix.LOCK_UN)
	return durable.Flock(f, unix.LOCK_EX|unix.LOCK_NB) == unix.EWOULDBLOCK
}
