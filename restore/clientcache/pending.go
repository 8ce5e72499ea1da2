package clientcache

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/internal/sys/durable"
)

// Pending is the path of a Data.fs that is recovered by one command and made the master by another. A file beside it
// records that it needs the empty transactions, so that they are not forgotten after a kill. That file is empty until
// Expire begins, and then has the position at which the recovered state ends.
type Pending string

const (
	pendingExt = ".zodbrepl-restoring"
	maxPending = 32
)

func (p Pending) file() string { return string(p) + pendingExt }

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

	if from, ok := p.position(); ok && HasOnlyEmptyEnd(ctx, string(p), from) {
		if err := truncate(string(p), from); err != nil {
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

	from, ok := p.position()
	if !ok {
		if from, err = committedEnd(ctx, string(p)); err != nil {
			return err
		}
		if err := durable.WritePublic(p.file(), []byte(strconv.FormatInt(from, 10)+"\n")); err != nil {
			return err
		}
	}
	return Expire(ctx, string(p), Options{From: from, Count: count})
}

// End follows the first backup.
func (p Pending) End() error { return durable.Remove(p.file()) }

// position returns the recorded position, if a transaction ends there. A server may have packed the file since.
func (p Pending) position() (from int64, ok bool) {
	text, _ := durable.ReadFile(p.file(), maxPending)
	from, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	if err != nil {
		return 0, false
	}
	file, closer, err := filestorage.Open(string(p))
	if err != nil {
		return 0, false
	}
	defer closer.Close()
	_, ok, _ = file.LastBefore(from)
	return from, ok
}

// committedEnd returns the position after the last commit. It scans only a file that does not end with one.
func committedEnd(ctx context.Context, data string) (int64, error) {
	fi, err := os.Stat(data)
	if err != nil {
		return 0, err
	}
	file, closer, err := filestorage.Open(data)
	if err != nil {
		return 0, err
	}
	defer closer.Close()

	from := int64(filestorage.MagicSize)
	if last, ok, _ := file.LastBefore(fi.Size()); ok {
		from = last.Pos
	}
	end, err := file.Committed(ctx, from)
	return end.End, err
}

func truncate(data string, size int64) error {
	f, err := durable.Open(data, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(size), f.Sync(), f.Close())
}
