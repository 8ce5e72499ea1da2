package clientcache

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/continuity"
	"zodbrepl/internal/sys/durable"
)

// Pending is the path of a Data.fs that is recovered by one command and made the master by another. A file beside it
// records that it needs the empty transactions, so that they are not forgotten after a kill. That file is empty until
// Expire begins, and then has a [continuity.Restoring], by which the first backup still recognises a recovery.
type Pending string

func (p Pending) file() string { return continuity.RestoringFile(string(p)) }

// Exists reports whether Begin was called, and End was not. In doubt it does.
func (p Pending) Exists() bool {
	_, err := os.Lstat(p.file())
	return !errors.Is(err, fs.ErrNotExist)
}

// Begin precedes a recovery. It removes the empty transactions of an earlier attempt, unless a commit follows them:
// the recovery would take them for commits that no backup has. The error is a filestorage.LockedError if a server
// runs.
func (p Pending) Begin(ctx context.Context) (err error) {
	release, err := filestorage.HoldLock(string(p))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, release()) }()

	if before, ok := p.before(); ok && HasOnlyEmptyEnd(ctx, string(p), before.End) {
		if err := revert(string(p), before); err != nil {
			return err
		}
	}
	return durable.WritePublic(p.file(), nil)
}

// Expire appends the empty transactions that are missing. The error is a filestorage.LockedError if a server runs.
func (p Pending) Expire(ctx context.Context, count int) (err error) {
	release, err := filestorage.HoldLock(string(p))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, release()) }()

	before, ok := p.before()
	if !ok {
		if before, err = describe(ctx, string(p)); err != nil {
			return err
		}
		if err := before.Write(string(p)); err != nil {
			return err
		}
	}
	return Expire(ctx, string(p), Options{From: before.End, Count: count})
}

// End follows the first backup.
func (p Pending) End() error { return durable.Remove(p.file()) }

// before returns what Expire has recorded, if that still fits the file.
func (p Pending) before() (_ continuity.Restoring, ok bool) {
	file, closer, err := filestorage.Open(string(p))
	if err != nil {
		return continuity.Restoring{}, false
	}
	defer closer.Close()
	return continuity.ReadRestoring(file)
}

// describe returns the time of a Data.fs, and the end of its commits. It scans only a file that has bytes after them.
func describe(ctx context.Context, data string) (continuity.Restoring, error) {
	fi, err := os.Stat(data)
	if err != nil {
		return continuity.Restoring{}, err
	}
	file, closer, err := filestorage.Open(data)
	if err != nil {
		return continuity.Restoring{}, err
	}
	defer closer.Close()

	from := int64(filestorage.MagicSize)
	if last, ok, _ := file.LastBefore(fi.Size()); ok {
		from = last.Pos
	}
	committed, err := file.Committed(ctx, from)
	return continuity.Restoring{End: committed.End, Modified: fi.ModTime()}, err
}

// revert gives a Data.fs its earlier size, and its earlier time with the signature.
func revert(data string, to continuity.Restoring) error {
	f, err := durable.Open(data, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if err := errors.Join(f.Truncate(to.End), f.Sync(), f.Close()); err != nil {
		return err
	}
	_ = os.Chtimes(data, time.Time{}, to.Modified) // without a signature, the recovery compares the file
	return nil
}
