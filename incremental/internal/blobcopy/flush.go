package blobcopy

import (
	"context"
	"errors"
	"io"
	"os"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"zodbrepl/incremental/blob"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/kernel"
)

const (
	// writtenAfter is the age from which on the kernel has written a file by itself. Linux begins after 30 seconds.
	writtenAfter = 2 * time.Minute
	flushJobs    = 8
)

// flushing is a blob directory that makes its new blobs durable while they are copied. ZODB never does, so a power
// failure would leave them empty on the master.
type flushing struct {
	directory
	syncs errgroup.Group
}

func (d directory) flushing() *flushing {
	f := &flushing{directory: d}
	f.syncs.SetLimit(flushJobs)
	return f
}

// OpenBlob implements blob.Source.
func (d *flushing) OpenBlob(ctx context.Context, id blob.ID) (io.ReadCloser, error) {
	r, err := d.directory.OpenBlob(ctx, id)
	if err != nil {
		return nil, err
	}
	f := r.(*os.File)
	if fi, err := f.Stat(); err != nil || time.Since(kernel.Changed(fi.Sys().(*syscall.Stat_t))) > writtenAfter {
		return f, nil
	}
	if fd, err := unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, 0); err == nil {
		same := os.NewFile(uintptr(fd), f.Name())
		d.syncs.Go(func() error {
			defer same.Close()
			err := crashpoint.Wrap[Syncing](ctx, (*os.File).Sync)(same)
			if errors.Is(err, unix.EIO) || errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
				return err
			}
			return nil // a file system may have no fsync, or none for readers
		})
	}
	return f, nil
}

// Syncing makes a blob of the master durable. Tests put another in its place.
type Syncing func(*os.File) error

// wait returns when the blobs are durable, or the first error of the disk.
func (d *flushing) wait() error { return d.syncs.Wait() }

// awaitFlush does not let a failure stop the backup, which may be the only good copy of the blob then.
func (c *Copier) awaitFlush(source *flushing) {
	if err := source.wait(); err != nil {
		c.Log.Warn("a new blob could not be written to the master's disk", "err", err,
			"next", "check that disk and its free space")
	}
}
