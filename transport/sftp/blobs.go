package sftp

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/durable"
)

// A blob takes several round trips, so many are under way at once on one connection. Their buffers take memory.
const (
	blobsAtOnce = 2048
	blobBuffers = 64 << 20 // bytes of all that are under way
	smallBlob   = 64 << 10 // a larger one is sent as any other file: it can be resumed
)

// buffersOf returns the bytes that a blob takes while it is sent.
func buffersOf(b blob.Blob) int64 {
	if b.Size <= smallBlob {
		return b.Size + packet/4
	}
	return min(b.Size, window*packet) + packet
}

// PutBlobs implements backend.Place. A blob gets its name when it is whole and durable there. The names are made
// durable at the end, once for each directory.
func (t *Target) PutBlobs(ctx context.Context, blobs iter.Seq2[blob.Blob, error], from backend.Dir,
	progress func(int64)) error {
	if progress == nil {
		progress = func(int64) {}
	}
	begun := time.Now()
	room := semaphore.NewWeighted(blobBuffers)
	var dirs sync.Map // in which names are not durable yet
	put := func(ctx context.Context, b blob.Blob) error {
		buffers := buffersOf(b)
		if err := room.Acquire(ctx, buffers); err != nil {
			return err
		}
		defer room.Release(buffers)
		named, err := t.putBlob(ctx, b, from, begun, progress)
		if !named {
			dirs.Store(path.Dir(blob.Store.Path(b.OID, b.TID)), true)
		}
		return err
	}
	for _, err := range blob.Parallel(ctx, blobs, blobsAtOnce, put) {
		if err != nil {
			return err
		}
	}
	var names []string
	dirs.Range(func(dir, _ any) bool { names = append(names, dir.(string)); return true })
	if len(names) == 0 {
		return nil
	}
	return t.explain(ctx, t.withSession(ctx, func(ctx context.Context, s *session) error {
		return t.syncNames(ctx, s, names...)
	}))
}

// putBlob brings one blob, and reports whether its name is durable.
func (t *Target) putBlob(ctx context.Context, b blob.Blob, from backend.Dir, begun time.Time,
	progress func(int64)) (named bool, err error) {
	name := blob.Store.Path(b.OID, b.TID)
	f, err := from.OpenAt(ctx, name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, backend.LostBlob(from, b.ID, err)
	}
	if err != nil {
		return false, err
	}
	defer f.Close()
	if b.Size <= smallBlob {
		content, err := readSmall(ctx, b, from, f)
		if err == nil {
			named, err = t.putSmall(ctx, name, content, begun)
		}
		progress(b.Size)
		return named, t.explain(ctx, err)
	}
	there := false
	err = t.withSession(ctx, func(ctx context.Context, s *session) (err error) {
		there, err = t.hasBlob(ctx, s, name, b.Size)
		return err
	})
	if there || err != nil {
		return false, t.explain(ctx, err)
	}
	content, err := streams.NewStableFile(f)
	if err == nil {
		err = blob.Check(ctx, blob.In(content), b)
	}
	if err != nil {
		return false, err
	}
	done := int64(0)
	_, err = t.Put(ctx, name, content, b.Size, func(n, _ int64) { progress(n - done); done = n })
	if err == nil {
		err = t.Publish(ctx, name, name)
	}
	return false, err
}

// readSmall reads a small blob from its file in a repository, and proves that it is the listed one.
func readSmall(ctx context.Context, b blob.Blob, from backend.Dir, f io.Reader) ([]byte, error) {
	content := make([]byte, b.Size+1) // one more than it should have
	n, err := io.ReadFull(f, content)
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		err = nil
	}
	if content = content[:n]; err == nil && sha256.Sum256(content) != b.SHA256 {
		err = cmp.Or[error](blob.Check(ctx, blob.In(from), b), // its error names the damage
			fault.New(fault.Corrupt, "the %s changed while it was read", b.ID))
	}
	return content, err
}

// hasBlob reports whether the server has a blob. Only a whole one gets its name. So what has another size was damaged
// since, and is renamed to quarantine.
func (t *Target) hasBlob(ctx context.Context, s *session, name string, size int64) (bool, error) {
	fi, err := s.lstat(ctx, t.at(name))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil:
		return false, err
	case !fi.Mode().IsRegular() || fi.Size() != size:
		return false, s.quarantine(ctx, t.at(name))
	}
	return true, nil
}

// quarantine takes its name from a file.
func (s *session) quarantine(ctx context.Context, path string) error {
	for n := 1; ; n++ {
		to := durable.QuarantineName(path, n)
		if _, err := s.lstat(ctx, to); errors.Is(err, fs.ErrNotExist) {
			return s.rename(ctx, path, to)
		} else if err != nil {
			return err
		}
	}
}

// putSmall sends a whole blob, and reports whether its name is durable. After a broken connection it begins again, and
// finds out by the name whether it was done. A directory that was made since begun has no other blobs than those of
// this run.
func (t *Target) putSmall(ctx context.Context, name string, content []byte, begun time.Time) (named bool, err error) {
	err = t.withRetries(ctx, func(s *session, n int, _ *atomic.Int64) error {
		if named = n == 0 && t.putOnSpare(ctx, s, name, content); named {
			return nil
		}
		if err := t.makeDir(ctx, s, path.Dir(name)); err != nil {
			return err
		}
		dir := s.knownDir(t.at(path.Dir(name)))
		if dir.made.Load() < begun.UnixNano() {
			if there, err := t.hasBlob(ctx, s, name, int64(len(content))); there || err != nil {
				return err
			}
		}
		c, leave, err := s.place(ctx)
		if err != nil {
			return err
		}
		defer leave()
		if c != nil {
			err = t.createBlob(ctx, s, c, dir, name, content)
		} else {
			err = t.writeBlob(ctx, s, name, content)
		}
		if err == nil || isLineError(err) {
			return err
		}
		// A run that died has left its temporary file, or the second attempt finds the reason.
		return t.writeBlob(ctx, s, name, content)
	})
	return named, err
}

// createBlob sends a small blob with as few requests as possible, and fails when one of them is refused.
func (t *Target) createBlob(ctx context.Context, s *session, c *channel, dir *handle, name string,
	content []byte) error {
	temp, open := t.temp(name), ""
	write := func() (err error) { open, err = c.create(temp, content); return err }
	durable, err := s.inBatch(ctx, path.Dir(temp), write)
	if open != "" {
		err = cmp.Or(err, s.flush(ctx, func() error { return c.sync(open) }))
	} else if err == nil && !durable {
		err = errors.New("the syncfs has failed")
	}
	if err != nil {
		return err
	}
	dir.first.Do(func() {
		fi, err := s.lstat(ctx, temp)
		dir.modes = err == nil && fi.Mode().Perm() == backend.FileMode
	})
	if !dir.modes {
		err := unlessRefused(s.ask(ctx, func() error { return s.client.Chmod(temp, backend.FileMode) }))
		if err != nil {
			return err
		}
	}
	return s.ask(ctx, func() error { return c.rename(temp, t.at(name)) })
}

// writeBlob sends a small blob to any server, and over what an earlier attempt or a run that died has left.
//
// A server may carry out the requests of a broken connection late, also the renaming. That was sent only when the
// temporary file was whole. So the same bytes are written over it without a truncation, and it stays whole.
func (t *Target) writeBlob(ctx context.Context, s *session, name string, content []byte) error {
	temp, size := name+durable.TempSuffix, int64(len(content))
	f, there, err := t.openOrMake(ctx, s, temp)
	if err != nil {
		return err
	}
	err = s.ask(ctx, func() error {
		n, err := f.WriteAt(content, 0)
		if err == nil && n < len(content) {
			err = fmt.Errorf("%s: %d of %d bytes were written", t.url(temp), n, len(content))
		}
		if err == nil && there > size {
			err = f.Truncate(size)
		}
		return err
	})
	if err == nil {
		err = together(func() error { return t.syncFile(ctx, s, f) }, func() error { return s.setMode(ctx, f) })
	}
	if err = cmp.Or(err, s.ask(ctx, f.Close)); err != nil { // a server without fsync reports a failure only now
		return err
	}
	err = s.replace(ctx, t.temp(name), t.at(name))
	if errors.Is(err, fs.ErrNotExist) {
		if done, _ := t.hasBlob(ctx, s, name, size); done {
			return nil // late, it was renamed after all
		}
	}
	return err
}
