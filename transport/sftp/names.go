package sftp

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"sync/atomic"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/transport/ssh"
)

// Publish implements backend.Place: with hardlink@openssh.com, or where the server does not have that, with a
// plain rename, as Create does. When the answer is lost, the next attempt is refused, and detects whether the file of
// that name is the one that was put.
func (t *Target) Publish(ctx context.Context, name, to string) error {
	given, left := false, false // the name is given; the temporary name is left
	err := t.withSession(ctx, func(ctx context.Context, s *session) error {
		err := t.checkDir(ctx, s, path.Dir(name))
		if err == nil {
			err = t.makeDir(ctx, s, path.Dir(to))
		}
		if err == nil && !given {
			left, err = t.give(ctx, s, name, to)
			given = err == nil
		}
		if err != nil {
			return err
		}
		tidy := func() error {
			if !left {
				return nil
			}
			return s.remove(ctx, t.temp(name))
		}
		return together(func() error { return t.confirmLink(ctx, s, to) },
			func() error { return t.syncBoth(ctx, s, name, to) }, tidy)
	})
	return t.endPut(ctx, "publish", name, err)
}

// endPut returns the error of giving the file of a Put its name, and forgets that Put if there is none.
func (t *Target) endPut(ctx context.Context, op, name string, err error) error {
	if errors.Is(err, fs.ErrNotExist) { // without the text of the server
		return notExist(op, t.url(name)+durable.TempSuffix)
	}
	if err == nil {
		t.puts.Delete(name)
	}
	return t.explain(ctx, err)
}

// give gives the file of a finished Put its name, and reports whether the temporary one is left. A server says
// "failure" for nearly everything, and its file system may have carried out a request that it then repeated: so a
// refusal proves nothing.
func (t *Target) give(ctx context.Context, s *session, name, to string) (left bool, err error) {
	refused := s.nameExclusively(ctx, t.temp(name), t.at(to))
	if refused == nil || isLineError(refused) {
		return s.hardlink, refused
	}
	there, err := s.lstat(ctx, t.at(to))
	_, writable := t.puts.Load(name)
	switch {
	case errors.Is(err, fs.ErrNotExist) && writable:
		return false, s.withoutLinks(t, refused)
	case errors.Is(err, fs.ErrNotExist):
		return false, refused
	case err != nil:
		return false, err
	case errors.Is(refused, fs.ErrNotExist) && t.wasPut(name, there):
		return false, nil
	case errors.Is(refused, fs.ErrNotExist):
		return false, refused
	}
	same, err := s.sameFile(ctx, t.temp(name), t.at(to), there)
	if err == nil && !same {
		err = backend.Taken(t, to)
	}
	return true, err
}

// nameExclusively gives a file a name that no file has.
func (s *session) nameExclusively(ctx context.Context, from, to string) error {
	return s.ask(ctx, func() error {
		if s.hardlink {
			return s.client.Link(from, to)
		}
		return s.client.Rename(from, to)
	})
}

// sameFile reports whether two names are of one file. SFTP has no inode numbers, so it changes the time of the first
// and looks whether the second, there, has changed. It returns false when the server does not set times.
func (s *session) sameFile(ctx context.Context, first, second string, there os.FileInfo) (bool, error) {
	other := there.ModTime().Add(-time.Second)
	if err := s.ask(ctx, func() error { return s.client.Chtimes(first, other, other) }); err != nil {
		return false, unlessRefused(err)
	}
	there, err := s.lstat(ctx, second)
	return err == nil && there.ModTime().Equal(other), unlessRefused(err)
}

// Replace implements backend.Place. When the answer to the renaming is lost, the next attempt detects whether it
// was done: then the temporary file is gone, and the file is the one that was put.
//
// A server without posix-rename cannot replace a file in one step. Then the old file is first renamed to a temporary
// name. A crash in between leaves the old and the new file under temporary names, and none under the final name; the
// next Put and Replace of the name complete it.
func (t *Target) Replace(ctx context.Context, name string) error {
	from, to := t.temp(name), t.at(name)
	err := t.withRetries(ctx, func(s *session, n int, _ *atomic.Int64) error {
		if err := t.checkDir(ctx, s, path.Dir(name)); err != nil {
			return err
		}
		if n == 0 || !t.replaced(ctx, s, name) {
			if err := s.replace(ctx, from, to); err != nil {
				return err
			}
		}
		if n > 0 && !s.posixRename { // an attempt that broke off may have left the old file
			if err := s.remove(ctx, to+ReplacedSuffix); err != nil {
				return err
			}
		}
		return t.syncNames(ctx, s, path.Dir(name))
	})
	return t.endPut(ctx, "rename", name, err)
}

// replaced reports whether the file of a finished Put has its final name.
func (t *Target) replaced(ctx context.Context, s *session, name string) bool {
	if _, err := s.lstat(ctx, t.temp(name)); !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	fi, err := s.lstat(ctx, t.at(name))
	return err == nil && t.wasPut(name, fi)
}

// wasPut reports whether a file is that of the last finished Put of name, whose temporary name is gone.
func (t *Target) wasPut(name string, fi os.FileInfo) bool {
	state, ok := t.puts.Load(name)
	return ok && fi.Mode().IsRegular() && looksSame(state.(os.FileInfo), fi)
}

// looksSame distinguishes a file from its predecessor: SFTP has no inode numbers.
func looksSame(a, b os.FileInfo) bool { return a.Size() == b.Size() && a.ModTime().Equal(b.ModTime()) }

// Rename implements backend.Place. It connects again before the renaming, not after it: when the answer is lost,
// another host may have renamed the file, and Rename reports that the outcome is unknown.
func (t *Target) Rename(ctx context.Context, from, to string) error {
	renamed := false
	err := t.withSession(ctx, func(ctx context.Context, s *session) error {
		if renamed {
			return t.syncBoth(ctx, s, from, to)
		}
		if err := t.checkDir(ctx, s, path.Dir(from)); err != nil {
			return err
		}
		// An idle connection may have broken unnoticed.
		if _, err := s.lstat(ctx, t.at(from)); err != nil {
			return err
		}
		if err := t.makeDir(ctx, s, path.Dir(to)); err != nil {
			return err
		}
		err := s.replace(ctx, t.at(from), t.at(to))
		if line, ok := errors.AsType[*ssh.LineError](err); ok {
			return fmt.Errorf("cannot determine whether %s was renamed to %s: %w", t.url(from), to, line.Err)
		}
		if err != nil {
			return err
		}
		renamed = true
		return t.syncBoth(ctx, s, from, to)
	})
	if errors.Is(err, fs.ErrNotExist) {
		return notExist("rename", t.url(from))
	}
	return t.explain(ctx, err)
}

// syncBoth makes the names durable after a file went from one name to another.
func (t *Target) syncBoth(ctx context.Context, s *session, from, to string) error {
	if path.Dir(from) == path.Dir(to) {
		return t.syncNames(ctx, s, path.Dir(to))
	}
	return together(func() error { return t.syncNames(ctx, s, path.Dir(to)) },
		func() error { return t.syncNames(ctx, s, path.Dir(from)) })
}

// replace renames a file, and replaces a file that has the new name.
func (s *session) replace(ctx context.Context, from, to string) error {
	err := s.rename(ctx, from, to)
	if err != nil && !s.posixRename && !errors.Is(err, fs.ErrNotExist) {
		return s.exchange(ctx, from, to, err)
	}
	return err
}

func (s *session) rename(ctx context.Context, from, to string) error {
	return s.ask(ctx, func() error {
		if s.posixRename {
			return s.client.PosixRename(from, to)
		}
		return s.client.Rename(from, to)
	})
}

// exchange renames over an existing file in two steps. failed is the error of the attempt in one step, which it
// returns when there is no such file.
func (s *session) exchange(ctx context.Context, from, to string, failed error) error {
	if _, err := s.lstat(ctx, to); err != nil {
		return failed
	}
	if _, err := s.lstat(ctx, from); err != nil {
		return err
	}
	replaced := to + ReplacedSuffix
	if err := s.remove(ctx, replaced); err != nil {
		return err
	}
	if err := s.rename(ctx, to, replaced); err != nil {
		return err
	}
	if err := s.rename(ctx, from, to); err != nil {
		return errors.Join(err, s.rename(ctx, replaced, to))
	}
	return s.remove(ctx, replaced)
}

// ReplacedSuffix ends the temporary name of an old file on a server that cannot replace it in one step.
const ReplacedSuffix = ".replaced" + durable.TempSuffix
