package sftp

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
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
	broken bool        // the server does not allow it, or cannot make it durable
	named  atomic.Bool // its own name is durable
	first  sync.Once   // new files get the same mode, so the first one finds out modes
	modes  bool        // they get FileMode by themselves

	made atomic.Int64 // when this connection made it, in nanoseconds of Unix time; 0: another one did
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
	var above os.FileInfo
	err = s.ask(ctx, func() (err error) { above, err = s.client.Stat(path.Dir(dir)); return err })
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

// syncNames makes the names in directories durable, and once for each connection their own: another process may have
// made them and died since. It is no error if the server has no fsync, or does not open a directory as a file: such a
// server makes names durable for no client.
func (t *Target) syncNames(ctx context.Context, s *session, dirs ...string) error {
	var requests []func() error
	var handles []*handle
	above := make(map[string]bool)
	for _, dir := range dirs {
		h := s.dir(t.at(dir))
		handles = append(handles, h)
		requests = append(requests, func() error { return s.syncHandle(ctx, h, t.at(dir)) })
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

func (s *session) syncHandle(ctx context.Context, h *handle, path string) error {
	if !s.fsync {
		return nil
	}
	h.Lock()
	defer h.Unlock()
	if h.f == nil && !h.broken && s.places.opened.Load() > 0 { // many blobs were sent, to as many as 256 directories
		c, leave, err := s.place(ctx)
		if err != nil {
			return err
		}
		defer leave()
		if c != nil {
			return h.orBroken(s.flush(ctx, func() error { return c.syncPath(path) }))
		}
	}
	if h.f == nil && !h.broken {
		var err error
		if h.f, err = s.open(ctx, path, os.O_RDONLY); err != nil {
			return h.orBroken(err)
		}
	}
	if h.broken {
		return nil
	}
	return h.orBroken(s.sync(ctx, h.f))
}

// orBroken returns an error of the connection, and records every other one: the server does not make names durable.
func (h *handle) orBroken(err error) error {
	if err == nil || isLineError(err) {
		return err
	}
	h.broken = true
	return nil
}
