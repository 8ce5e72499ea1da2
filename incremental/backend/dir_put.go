package backend

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/finding/extent"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
)

// putChunk is how much Put moves at once.
const putChunk = 1 << 20

// Put implements Place. A crash leaves a temporary file with a beginning of content, or with less that is wrong
// after a power failure; the next Put compares.
func (d Dir) Put(ctx context.Context, name string, content io.ReaderAt, size int64, progress Progress) (int64, error) {
	dir, err := d.folder(ctx, path.Dir(name), true)
	if err != nil {
		return 0, err
	}
	defer dir.close()
	temp := path.Base(name) + durable.TempSuffix
	if staged, ok := content.(*durable.Staged); ok && dir.unlink(temp) == nil && staged.Link(dir.dir, temp) {
		return size, d.ExplainWrite(dir.adopt(ctx, temp))
	}
	f, err := dir.make(temp, 0)
	if err != nil {
		return 0, d.ExplainWrite(err)
	}
	defer func() { f.Close() }()
	var there unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &there); err != nil {
		return 0, d.ExplainWrite(err)
	}
	same := &streams.Comparer{With: content, End: min(there.Size, size)}
	if there.Size > 0 {
		if err := same.Compare(&streams.Meter{Ctx: ctx, R: io.NewSectionReader(f, 0, size)}); err != nil {
			return 0, fmt.Errorf("comparing %s with %s: %w", d.temp(name), name, err)
		}
	}
	done := same.Pos
	if there.Nlink > 1 && (done < size || there.Size > done) {
		// A Publish died before it removed the temporary name: the published file must not change.
		f.Close()
		if err := dir.unlink(temp); err != nil {
			return 0, d.ExplainWrite(err)
		}
		if f, err = dir.make(temp, os.O_EXCL); err != nil {
			return 0, d.ExplainWrite(err)
		}
		done = 0
	}
	if err := f.Truncate(done); err != nil {
		return 0, d.ExplainWrite(err)
	}
	in := &streams.Meter{Ctx: ctx, R: io.NewSectionReader(content, done, size-done)}
	if progress != nil {
		in.Report = func(n int64) { progress(done+n, size) }
	}
	sent, err := io.CopyBuffer(struct{ io.Writer }{io.NewOffsetWriter(f, done)}, in,
		make([]byte, max(1, min(putChunk, size-done))))
	switch {
	case in.Err != nil:
		return sent, fmt.Errorf("reading %s to ship it: %w", name, in.Err)
	case err != nil:
		return sent, d.ExplainWrite(err)
	case done+sent < size:
		return sent, fmt.Errorf("reading %s to ship it: %w", name, io.ErrUnexpectedEOF)
	}
	fi, err := f.Stat()
	if err != nil {
		return sent, d.ExplainWrite(err)
	}
	if err := syncAndClose(ctx, f); err != nil {
		// Linux reports the failure once, and keeps the bytes in memory: the next Put would find them equal.
		return sent, d.ExplainWrite(errors.Join(err, dir.unlink(temp)))
	}
	if fi.Size() != size {
		return sent, fmt.Errorf("%s: %d bytes arrived, should be %d", d.temp(name), fi.Size(), size)
	}
	return sent, nil
}

// adopt gives a complete file the rights of those that Put writes, durably.
func (f *folder) adopt(ctx context.Context, name string) error {
	file, err := f.make(name, 0)
	if err != nil {
		return err
	}
	return syncAndClose(ctx, file)
}

// CreateTemp creates the empty temporary file of name, for content that is not known in advance as that of Put is.
// The caller writes, syncs and closes it; Publish or Replace gives it its name. Its directory must exist.
func (d Dir) CreateTemp(name string) (*os.File, error) {
	f, err := durable.Create(d.temp(name))
	if err != nil {
		return nil, d.ExplainWrite(err)
	}
	if err := d.giveRights(f, FileMode); err != nil {
		f.Close()
		return nil, d.ExplainWrite(err)
	}
	return f, nil
}

// PutBlobs implements Place. Where the two repositories are on one file system that can share blocks, it does.
func (d Dir) PutBlobs(ctx context.Context, blobs iter.Seq2[blob.Blob, error], from Dir, progress func(int64)) error {
	tree, err := blob.Open(string(d), blob.Store)
	if err != nil {
		return d.explain(err)
	}
	defer tree.Close()
	for b, err := range tree.Put(ctx, blobs, blob.In(from), blob.Options{Progress: progress}) {
		if b.State == blob.Missing && err != nil {
			return LostBlob(from, b.ID, err)
		}
		if _, reading := errors.AsType[*blob.ReadError](err); reading {
			return err
		}
		if err != nil {
			return d.ExplainWrite(err)
		}
	}
	return nil
}

// LostBlob returns the error for a blob that a repository lists as stored and does not have.
func LostBlob(where fmt.Stringer, id blob.ID, err error) error {
	err = fault.New(fault.Gap, "%s does not have the %s, although it was backed up", where, id).Because(err).
		Remedy("%s\notherwise, if the blob directory still has it, back up and ship on the master: %s",
			fault.FromCopy(where.String()), fault.Run("backup", "--full", "--blobs", "DIR"))
	return Damaged(where.String(), extent.MarkFile(err, blob.Store.Path(id.OID, id.TID)))
}

// Extend implements Place. A process that dies leaves the first at bytes at the point "cut"; a power failure may leave
// a part of content behind them.
func (d Dir) Extend(ctx context.Context, name string, at int64, content []byte) error {
	return d.extend(ctx, name, at, content, true)
}

// Append implements Place.
func (d Dir) Append(ctx context.Context, name string, at int64, content []byte) error {
	return d.extend(ctx, name, at, content, false)
}

func (d Dir) extend(ctx context.Context, name string, at int64, content []byte, durably bool) error {
	flags := os.O_RDWR
	if at == 0 {
		flags |= os.O_CREATE
	}
	dir, err := d.folder(ctx, path.Dir(name), at == 0)
	var f *os.File
	if err == nil {
		defer dir.close()
		f, err = dir.open(path.Base(name), flags, FileMode)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return Short(d, name, 0, at)
	}
	if err != nil {
		return d.ExplainWrite(err)
	}
	defer f.Close()
	fi, err := f.Stat()
	if err != nil {
		return d.ExplainWrite(err)
	}
	if fi.Size() < at {
		return Short(d, name, fi.Size(), at)
	}
	if at == 0 { // it may be new; the accounts that write to the repository must be able to extend it
		if err := d.giveRights(f, FileMode); err != nil {
			return d.ExplainWrite(err)
		}
	}
	switch err = extend(ctx, f, at, content); {
	case err == nil && durably:
		err = errors.Join(syncAndClose(ctx, f), dir.sync())
	case err == nil:
		err = crashpoint.Wrap[closing](ctx, (*os.File).Close)(f)
	}
	return d.ExplainWrite(err)
}

// syncing and closing are the last steps for a file that was written. Tests put others in their place.
type (
	syncing func(*os.File) error
	closing func(*os.File) error
)

// syncAndClose makes a file durable. NFS and FUSE may report a failed write only at the close.
func syncAndClose(ctx context.Context, f *os.File) error {
	return errors.Join(crashpoint.Wrap[syncing](ctx, (*os.File).Sync)(f),
		crashpoint.Wrap[closing](ctx, (*os.File).Close)(f))
}

// Tail implements Place.
func (d Dir) Tail(ctx context.Context, name string, at int64) ([]byte, error) {
	f, err := d.OpenAt(ctx, name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	fi, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if fi.Size() < at {
		return nil, Short(d, name, fi.Size(), at)
	}
	b := make([]byte, min(fi.Size()-at, MaxTail))
	n, err := f.ReadAt(b, at)
	if err == io.EOF { // it was cut since
		err = nil
	}
	return b[:n], err
}

// extend makes content the end of the file. What is there already is a part of an extension that a crash cut.
func extend(ctx context.Context, f *os.File, at int64, content []byte) error {
	if err := ctx.Err(); err != nil { // the open may have hung
		return err
	}
	if err := f.Truncate(at); err != nil {
		return err
	}
	crashpoint.At(ctx, "cut")
	_, err := f.WriteAt(content, at)
	return err
}

// ExplainWrite adds the repository and a next step to the error of a write to a file in d, such as one of CreateTemp.
// The errors of d's own methods have both already.
func (d Dir) ExplainWrite(err error) error {
	switch {
	case err == nil, errors.As(err, new(*fault.Error)):
		return err
	case errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT):
		return fault.New(nil, "repository %s is full", d).Because(err).
			Keeping("the published increments are unchanged").
			Remedy("%s", fault.FreeSpace(d))
	case errors.Is(err, fs.ErrPermission) || errors.Is(err, unix.EROFS):
		return denied(fault.New(nil, "repository %s cannot be written", d).
			Keeping("the published increments are unchanged"), err,
			"give this user write permission for the repository\nif its file system is read-only, mount it read-write")
	}
	return fmt.Errorf("repository %s: %w", d, err)
}
