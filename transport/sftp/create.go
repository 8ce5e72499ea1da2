package sftp

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"sync/atomic"

	"github.com/pkg/sftp"

	"zodbrepl/incremental/backend"
)

// createTries limits how often Create begins again because another process removed its temporary file, or the name
// that was in the way.
const createTries = 5

// Create implements backend.Place: with hardlink@openssh.com, or where the server does not have that, with a plain
// rename, which OpenSSH and others refuse for an existing name. The answers of a server do not show whether its plain
// rename replaces; backend.ProveExclusive finds out.
//
// When the server has hardlink@openssh.com and refuses it, the file system there has no links. Then a plain rename is
// not used: OpenSSH checks the name before it renames, and two hosts could both succeed.
//
// When the connection breaks, the next attempt removes the temporary file before it looks for the name. A request
// that the server still carries out finds no file then, so a name that is absent stays absent.
func (t *Target) Create(ctx context.Context, name string, content []byte) error {
	n := &newFile{t: t, Creation: backend.Creation{Place: t, Name: name, Content: content}}
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := n.Check(); err != nil {
		return err
	}
	err := t.withRetries(ctx, func(s *session, _ int, _ *atomic.Int64) error { return n.attempt(ctx, s) })
	if err == nil || n.done {
		return nil
	}
	err = t.explain(ctx, err)
	if n.asked {
		return n.Unknown(err)
	}
	return err
}

// newFile is one call of Create, perhaps over several connections.
type newFile struct {
	backend.Creation
	t     *Target
	temp  string // the temporary name of this or an earlier attempt; "" when there is none
	asked bool   // the server was asked to give the file its name, and the outcome is not known or not durable
	done  bool   // the name is given and durable; only the temporary file may be left
}

// errAgain begins an attempt again on the same connection.
var errAgain = errors.New("the temporary file or the directory was removed repeatedly")

func (n *newFile) attempt(ctx context.Context, s *session) error {
	if n.done {
		return unlessRefused(n.removeTemp(ctx, s))
	}
	if n.temp != "" { // an earlier attempt lost its line
		if err := n.removeTemp(ctx, s); err != nil {
			return err
		}
		if n.asked {
			if found, err := n.found(ctx, s); found || err != nil {
				return err
			}
			n.asked = false
		}
	}
	for range createTries {
		if err := n.create(ctx, s); err != errAgain {
			return err
		}
	}
	return errAgain
}

// create is one try on one connection.
func (n *newFile) create(ctx context.Context, s *session) error {
	dir := path.Dir(n.Name)
	if err := n.t.makeDir(ctx, s, dir); err != nil {
		return err
	}
	n.temp = n.TempName()
	if err := n.writeTemp(ctx, s); err != nil {
		if !isLineError(err) {
			_ = n.removeTemp(ctx, s) // what cannot be removed is a temporary file like that of a crash
		}
		if errors.Is(err, fs.ErrNotExist) {
			s.dirs.Delete(n.t.at(dir)) // it was removed, and is to be made anew
			return errAgain
		}
		return err
	}
	n.asked = true
	refused := s.nameExclusively(ctx, n.t.at(n.temp), n.t.at(n.Name))
	switch {
	case refused == nil && s.hardlink:
		return n.finishLink(ctx, s)
	case refused == nil:
		return n.finish(ctx, s)
	case isLineError(refused):
		return refused // no answer: asked stays
	}
	return n.settle(ctx, s, refused)
}

// finishLink makes a new link durable, and removes the temporary name.
func (n *newFile) finishLink(ctx context.Context, s *session) error {
	var removal error
	err := together(func() error { return n.t.confirmLink(ctx, s, n.Name) },
		func() error { return n.t.syncNames(ctx, s, path.Dir(n.Name)) },
		func() error { removal = n.removeTemp(ctx, s); return nil })
	n.done, n.asked = err == nil, err != nil && !errors.Is(err, backend.ErrNotExclusive)
	return cmp.Or(err, unlessRefused(removal))
}

// confirmLink looks for the first link that a connection has made. Some versions of rclone answer a request for a link
// with success, and do nothing.
func (t *Target) confirmLink(ctx context.Context, s *session, name string) error {
	if !s.hardlink || s.links.Load() {
		return nil
	}
	_, err := s.lstat(ctx, t.at(name))
	if errors.Is(err, fs.ErrNotExist) {
		return backend.Creation{Place: t}.NotExclusive("the server confirms a hard link, and does not make it",
			useLinks)
	}
	s.links.Store(err == nil)
	return err
}

const useLinks = "use an SFTP server that makes hard links, such as OpenSSH, on a file system that has them"

// settle finds out why the server refused the name. It says "failure" for nearly everything, and its file system may
// have carried out a request that it then repeated: the bytes decide.
func (n *newFile) settle(ctx context.Context, s *session, refused error) error {
	err := s.ask(ctx, func() error { return s.client.Remove(n.t.at(n.temp)) })
	gone := errors.Is(err, fs.ErrNotExist)
	if err := unlessRefused(err); err != nil {
		return err
	}
	if found, err := n.found(ctx, s); found || err != nil {
		return err
	}
	n.asked = false
	if gone || errors.Is(refused, fs.ErrNotExist) {
		return errAgain
	}
	return s.withoutLinks(n.t, refused)
}

// withoutLinks returns the error for a name that a server refused although its directory can be written: the file
// system there may have no hard links.
func (s *session) withoutLinks(t *Target, refused error) error {
	var status *sftp.StatusError
	unsupported := errors.As(refused, &status) && status.FxCode() == sftp.ErrSSHFxOpUnsupported
	if s.hardlink && (unsupported || errors.Is(refused, fs.ErrPermission)) {
		return backend.Creation{Place: t}.NotExclusive("the server or its file system has no hard links", useLinks).
			Because(refused)
	}
	return refused
}

// found reports whether the name exists with our bytes, durably. It is an error when something else has the name.
func (n *newFile) found(ctx context.Context, s *session) (bool, error) {
	fi, err := s.lstat(ctx, n.t.at(n.Name))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil:
		return false, err
	case !fi.Mode().IsRegular():
		n.asked = false
		return false, backend.NotFile(n.t, n.Name, fi.Mode(), "regular file")
	}
	same := fi.Size() == int64(len(n.Content))
	if same {
		if same, err = n.same(ctx, s); err != nil {
			return false, err
		}
	}
	if !same {
		n.asked = false
		return false, backend.Taken(n.t, n.Name)
	}
	return true, n.finish(ctx, s)
}

// same compares the file that has the name with our bytes; it has as many.
func (n *newFile) same(ctx context.Context, s *session) (bool, error) {
	f, err := s.open(ctx, n.t.at(n.Name), os.O_RDONLY)
	if err != nil {
		return false, err
	}
	defer s.release(f)
	got, err := s.readAt(ctx, f, 0, int64(len(n.Content)))
	return bytes.Equal(got, n.Content), err
}

// writeTemp writes the temporary file and makes it durable.
func (n *newFile) writeTemp(ctx context.Context, s *session) error {
	f, err := s.open(ctx, n.t.at(n.temp), os.O_WRONLY|os.O_CREATE|os.O_EXCL)
	if err != nil {
		return err
	}
	write := func() error { _, err := f.WriteAt(n.Content, 0); return err }
	err = together(func() error { return s.ask(ctx, write) }, func() error { return s.setMode(ctx, f) })
	if err == nil {
		err = n.t.syncFile(ctx, s, f)
	}
	return errors.Join(err, s.ask(ctx, f.Close))
}

// setMode sets the mode of a file, which must not depend on the umask of the server: other accounts read it there.
func (s *session) setMode(ctx context.Context, f *sftp.File) error {
	return unlessRefused(s.ask(ctx, func() error { return f.Chmod(backend.FileMode) }))
}

// unlessRefused ignores what a server answers. One that does not set modes decides about them; a temporary file that
// cannot be removed is like that of a crash.
func unlessRefused(err error) error {
	if isLineError(err) {
		return err
	}
	return nil
}

// removeTemp removes the temporary file of this or an earlier attempt.
func (n *newFile) removeTemp(ctx context.Context, s *session) error {
	return s.remove(ctx, n.t.at(n.temp))
}

// finish makes the name durable.
func (n *newFile) finish(ctx context.Context, s *session) error {
	err := n.t.syncNames(ctx, s, path.Dir(n.Name))
	if err == nil {
		n.asked = false
	}
	return err
}
