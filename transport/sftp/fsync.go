package sftp

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"

	"github.com/pkg/sftp"

	"zodbrepl/internal/fault"
)

// An fsync has three outcomes. It succeeds. The server cannot do it: the call succeeds, and Target.Durable returns
// false from then on. Or it fails: the call fails, and a later fsync must not hide that. Linux reports a failed write
// to the disk only once, and goes on showing the bytes that it has in memory.

// flush is ask for requests that make something durable. The limit is that for Flush.
func (s *session) flush(ctx context.Context, request func() error) error {
	s.flushing.Add(1)
	defer s.flushing.Add(-1)
	return s.ask(ctx, request)
}

// syncFile makes the content of a file durable, or records that the server cannot.
func (t *Target) syncFile(ctx context.Context, s *session, f *sftp.File) error {
	if !s.fsync {
		t.undurable.Store(true)
		return nil
	}
	return s.flush(ctx, f.Sync)
}

// syncNames makes the names in directories durable, and once for each connection their own: another process may have
// made them and died since.
func (t *Target) syncNames(ctx context.Context, s *session, dirs ...string) error {
	var requests []func() error
	var handles []*handle
	above := make(map[string]bool)
	for _, dir := range dirs {
		h := s.dir(t.at(dir))
		handles = append(handles, h)
		requests = append(requests, func() error { return t.syncDir(ctx, s, h, t.at(dir)) })
		if dir != "." && !h.named.Load() {
			above[path.Dir(dir)] = true
		}
	}
	if len(above) > 0 {
		requests = append(requests, func() error { return t.syncNames(ctx, s, slices.Collect(maps.Keys(above))...) })
	}
	err := together(requests...)
	for _, h := range handles {
		h.named.Store(err == nil)
	}
	return err
}

// syncDir makes the names in one directory durable, or records that the server cannot.
func (t *Target) syncDir(ctx context.Context, s *session, h *handle, dir string) error {
	if owed := h.owed.Swap(nil); owed != nil {
		return *owed
	}
	h.Lock()
	defer h.Unlock()
	if !s.fsync || h.unable {
		return nil
	}
	if h.f == nil && s.places.opened.Load() > 0 { // many blobs were sent, to as many as 256 directories
		c, leave, err := s.place(ctx)
		if err != nil {
			return err
		}
		defer leave()
		if c != nil {
			f, err := c.openFile(ctx, dir, openRead)
			if err != nil {
				return t.unopened(ctx, s, h, dir, err)
			}
			return t.synced(h, dir, s.flush(ctx, func() error { return c.sync(f.handle) }))
		}
	}
	if h.f == nil {
		var err error
		if h.f, err = s.open(ctx, dir, os.O_RDONLY); err != nil {
			return t.unopened(ctx, s, h, dir, err)
		}
	}
	err := s.flush(ctx, h.f.Sync)
	if err != nil { // the handle may be stale
		s.release(h.f)
		h.f = nil
	}
	return t.synced(h, dir, err)
}

// synced judges the answer to the fsync of an open directory. It is called with the lock of the handle.
func (t *Target) synced(h *handle, dir string, answer error) error {
	switch {
	case answer == nil, isLineError(answer):
		return answer
	case isUnsupported(answer), errors.Is(answer, fs.ErrNotExist): // OpenSSH's status for EBADF
		h.unable = true
		t.namesUndurable.Store(true)
		return nil
	}
	return syncFailed(t, dir, answer)
}

// unopened judges the refusal to open a directory as a file. A plain failure may be that of the disk, or the answer
// to every directory: the repository's own directory shows which.
func (t *Target) unopened(ctx context.Context, s *session, h *handle, dir string, refusal error) error {
	if isLineError(refusal) || isUnsupported(refusal) {
		return t.synced(h, dir, refusal)
	}
	if _, err := s.lstat(ctx, dir); errors.Is(err, fs.ErrNotExist) {
		return nil // it was removed, and has no names
	} else if err != nil {
		return syncFailed(t, dir, err)
	}
	root, err := s.open(ctx, t.remote.Path, os.O_RDONLY)
	if err == nil {
		s.release(root)
		return syncFailed(t, dir, refusal)
	}
	t.namesUndurable.CompareAndSwap(false, !isLineError(err))
	return unlessRefused(err)
}

// isUnsupported reports whether an answer means that a server does not make directories durable. OpenSSH answers "bad
// message" for EINVAL, and ProFTPD "permission denied" to the opening of a directory. EIO and ENOSPC are "failure".
func isUnsupported(answer error) bool {
	var status *sftp.StatusError
	return errors.Is(answer, fs.ErrPermission) || errors.As(answer, &status) &&
		(status.FxCode() == sftp.ErrSSHFxOpUnsupported || status.FxCode() == sftp.ErrSSHFxBadMessage)
}

// syncFailed returns the error for a failed fsync of a directory. It matches no other error: a caller would take
// fs.ErrNotExist for a statement about its file.
func syncFailed(t fmt.Stringer, dir string, cause error) error {
	if isLineError(cause) {
		return cause
	}
	return fault.New(nil, "%s: the fsync of %s failed on the server", t, dir).Because(errors.New(cause.Error())).
		Keeping("earlier increments are unchanged, but a power failure there may lose the newest files").
		Remedy("check the disk of the server: its free space, and the kernel log for I/O errors")
}

// Durable implements backend.Place. It returns false when the server could not make a file or a name durable.
func (t *Target) Durable() bool { return !t.undurable.Load() && !t.namesUndurable.Load() }
