package sftp

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pkg/sftp"

	"zodbrepl/incremental/backend"
)

// handle is a directory opened as a file, which OpenSSH allows, to make its names durable. It stays open for the next
// time.
type handle struct {
	sync.Mutex
	f      *sftp.File
	unable bool        // the server does not allow it, or cannot make it durable
	named  atomic.Bool // its own name is durable
	first  sync.Once   // new files get the same mode, so the first one finds out modes
	modes  bool        // they get FileMode by themselves

	owed atomic.Pointer[error] // of an fsync whose caller could not report it; the next one does

	made atomic.Int64 // when this connection made it, in nanoseconds of Unix time; 0: another one did
}

// owe leaves an error, if there is one, to the next fsync of the directory.
func (h *handle) owe(err error) {
	if err != nil {
		h.owed.Store(&err)
	}
}

// together sends requests at once, which costs one round trip, and returns the first error in their order.
func together(requests ...func() error) error {
	errs := make([]error, len(requests))
	var wg sync.WaitGroup
	for i, request := range requests {
		wg.Go(func() { errs[i] = request() })
	}
	wg.Wait()
	return cmp.Or(errs...)
}

// checkDir finds a directory of the repository, once for each connection; "." is the repository itself. A symbolic
// link is no directory.
func (t *Target) checkDir(ctx context.Context, s *session, dir string) error {
	if _, known := s.dirs.Load(t.at(dir)); known || dir == "." {
		return nil
	}
	fi, err := s.lstat(ctx, t.at(dir))
	if err != nil {
		return err
	}
	if !fi.IsDir() {
		return backend.NotFile(t, dir, fi.Mode(), "directory")
	}
	s.dir(t.at(dir))
	return nil
}

// makeDir is checkDir for a directory that is made when it is missing. Many blobs want the same one at once.
func (t *Target) makeDir(ctx context.Context, s *session, dir string) error {
	if _, known := s.dirs.Load(t.at(dir)); known {
		return nil
	}
	making, _ := s.making.LoadOrStore(dir, &sync.Mutex{})
	making.(*sync.Mutex).Lock()
	defer making.(*sync.Mutex).Unlock()
	err := t.checkDir(ctx, s, dir)
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := t.makeDir(ctx, s, path.Dir(dir)); err != nil {
		return err
	}
	made, err := s.mkdir(ctx, t.at(dir))
	switch {
	case err != nil:
		return err
	case !made:
		return t.checkDir(ctx, s, dir)
	}
	s.dir(t.at(dir)).made.Store(time.Now().UnixNano())
	return nil
}

// dir returns the handle of a directory that exists.
func (s *session) dir(path string) *handle {
	h, _ := s.dirs.LoadOrStore(path, &handle{})
	return h.(*handle)
}

// forgetDir closes the handle of a directory that was removed. An encrypted target has a directory for each journal,
// so a live backup would use up the server's descriptors.
func (s *session) forgetDir(name, path string) {
	s.making.Delete(name)
	known, ok := s.dirs.LoadAndDelete(path)
	if !ok {
		return
	}
	h := known.(*handle)
	h.Lock()
	defer h.Unlock()
	if h.f != nil {
		s.release(h.f)
		h.f = nil
	}
}

// knownDir is dir for one that may have been removed since this connection found it. Then it knows nothing about it.
func (s *session) knownDir(path string) *handle {
	if h, known := s.dirs.Load(path); known {
		return h.(*handle)
	}
	return &handle{}
}

// mkdir makes a directory with the mode of the one above it: whoever may write there may write in the new one. With
// ModeSetgid, which chmod would clear, its files get the group that may read the repository. It reports whether it was
// this request that made the directory.
func (s *session) mkdir(ctx context.Context, dir string) (made bool, err error) {
	above, err := s.stat(ctx, path.Dir(dir))
	if err != nil {
		return false, err
	}
	refused := s.ask(ctx, func() error { return s.client.Mkdir(dir) })
	if refused != nil {
		if _, missing := s.lstat(ctx, dir); missing != nil {
			return false, refused
		} // another process was faster, or a request was repeated: the result is the same
	}
	mode := above.Mode() & (fs.ModePerm | fs.ModeSetgid)
	return refused == nil, unlessRefused(s.ask(ctx, func() error { return s.client.Chmod(dir, mode) }))
}
