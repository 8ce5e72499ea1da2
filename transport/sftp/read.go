package sftp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path"
	"sync/atomic"

	"github.com/pkg/sftp"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
)

// window is the number of requests under way for one file on one channel. With packet it fills a connection of 100
// MB/s with a round trip of 40 ms, or SSH's own window of 2 MiB.
const window = 128

// Open implements backend.Source. The reader requests bytes before Read needs them, and resumes behind the last
// byte that it returned when the connection broke.
func (t *Target) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	return t.OpenBeginning(ctx, name, math.MaxInt64)
}

// OpenBeginning is Open, but requests the bytes after the first ones only if they are read.
func (t *Target) OpenBeginning(ctx context.Context, name string, bytes int64) (io.ReadCloser, error) {
	r := &remoteFile{t: t, name: name, ctx: ctx, wanted: bytes}
	err := t.withSession(ctx, func(ctx context.Context, s *session) error { return r.open(ctx, s) })
	if errors.Is(err, fs.ErrNotExist) {
		return nil, notExist("open", t.url(name))
	}
	if err != nil {
		return nil, t.explainRead(ctx, name, err)
	}
	return r, nil
}

// remoteFile reads a file from its beginning.
type remoteFile struct {
	t    *Target
	name string
	ctx  context.Context

	f     *sftp.File
	s     *session
	info  os.FileInfo
	off   int64 // of the next byte that Read returns
	ahead *readAhead

	wanted int64 // no byte from here on is requested before Read needs it
}

// open opens the file, which must be the same file as before a broken connection.
func (r *remoteFile) open(ctx context.Context, s *session) error {
	f, fi, err := r.t.openFile(ctx, s, r.name, os.O_RDONLY)
	if err != nil {
		return err
	}
	if r.info != nil && !looksSame(fi, r.info) {
		s.release(f)
		return fmt.Errorf("%s was replaced while it was read", r.t.url(r.name))
	}
	r.f, r.s, r.info = f, s, fi
	r.ahead = newReadAhead(ctx, s, f, r.off, min(r.wanted, fi.Size()))
	return nil
}

// openFile opens a regular file that exists. It checks the names together with the request to open them: behind a
// symbolic link a file is then opened in vain, and neither read nor written.
func (t *Target) openFile(ctx context.Context, s *session, name string, flags int) (f *sftp.File, fi os.FileInfo,
	err error) {
	err = together(func() error { return t.checkDir(ctx, s, path.Dir(name)) }, func() (err error) {
		if fi, err = s.lstat(ctx, t.at(name)); err == nil && !fi.Mode().IsRegular() {
			err = backend.NotFile(t, name, fi.Mode(), "regular file")
		}
		return err
	}, func() (err error) { f, err = s.open(ctx, t.at(name), flags); return err })
	if err != nil && f != nil {
		s.release(f)
	}
	return f, fi, err
}

// open opens a file.
func (s *session) open(ctx context.Context, path string, flags int) (*sftp.File, error) {
	return askFor(ctx, s, func() (*sftp.File, error) { return s.client.OpenFile(path, flags) })
}

// release closes a file without waiting for the answer.
func (s *session) release(f io.Closer) { go func() { _ = s.ask(context.Background(), f.Close) }() }

// Read implements io.Reader.
func (r *remoteFile) Read(p []byte) (n int, err error) {
	if r.off >= r.info.Size() {
		return 0, io.EOF
	}
	if r.off >= r.wanted {
		r.wanted = math.MaxInt64
		r.ahead.stop()
		r.ahead = newReadAhead(r.ctx, r.s, r.f, r.off, r.info.Size())
	}

	n, err = r.ahead.Read(p)
	if isLineError(err) && n == 0 {
		r.s.kill(err)
		err = r.t.withRetries(r.ctx, func(s *session, _ int, _ *atomic.Int64) error {
			r.Close()
			if err := r.open(r.ctx, s); err != nil {
				return err
			}
			n, err = r.ahead.Read(p)
			return err
		})
	}
	r.off += int64(n)
	if n > 0 || err == nil {
		return n, nil
	}
	return 0, r.t.explainRead(r.ctx, r.name, err)
}

// Close releases the handle, without waiting.
func (r *remoteFile) Close() error {
	if r.ahead != nil {
		r.ahead.stop()
		r.s.release(r.f)
		r.ahead = nil
	}
	return nil
}

// readAhead reads from off to size, in order, with a window of requests under way.
type readAhead struct {
	pieces chan (<-chan piece) // the requests under way
	stop   context.CancelFunc  // the answers to those are dropped
	ended  func() error        // why no further request is made before the end
	now    piece
}

// piece is the answer to a request for a part of a file.
type piece struct {
	b   []byte
	err error // follows b
}

func newReadAhead(ctx context.Context, s *session, f *sftp.File, off, size int64) *readAhead {
	// stop stops new requests only: to cancel a request under way would cost the connection.
	more, stop := context.WithCancel(ctx)
	a := &readAhead{pieces: make(chan (<-chan piece), window), stop: stop, ended: ctx.Err}
	ask := func(off, n int64) <-chan piece {
		answer := make(chan piece, 1)
		go func() {
			b, err := s.readAt(ctx, f, off, n)
			answer <- piece{b, err}
		}()
		return answer
	}
	go func() {
		defer close(a.pieces)
		for ; off < size && more.Err() == nil; off += packet {
			select {
			case a.pieces <- ask(off, min(packet, size-off)):
			case <-more.Done():
			}
		}
	}()
	return a
}

// readAt reads exactly n bytes. Fewer are an error: pkg/sftp returns io.EOF at the end of the file and at that of the
// connection.
func (s *session) readAt(ctx context.Context, f *sftp.File, off, n int64) ([]byte, error) {
	b := make([]byte, n)
	var m int
	var rerr error
	err := s.ask(ctx, func() error { m, rerr = f.ReadAt(b, off); return rerr })
	s.talk.Add(-int64(m))
	if int64(m) == n {
		return b, nil
	}
	if rerr == io.EOF && s.dead() == nil {
		fi, err := askFor(ctx, s, f.Stat)
		if err != nil {
			return b[:m], err
		}
		if fi.Size() <= off+int64(m) {
			return b[:m], io.ErrUnexpectedEOF
		}
		return b[:m], fault.New(fault.Corrupt, "%s: the server reports %d bytes, but the file ends at %d", f.Name(),
			fi.Size(), off+int64(m)).Keeping("nothing was changed").Remedy("check the disk and the SSH server there")
	}
	return b[:m], err
}

// Read returns the next bytes; io.EOF behind the last.
func (a *readAhead) Read(p []byte) (int, error) {
	for len(a.now.b) == 0 {
		if a.now.err != nil {
			return 0, a.now.err
		}
		next, ok := <-a.pieces
		if !ok {
			return 0, cmp.Or(a.ended(), io.EOF)
		}
		a.now = <-next
	}
	n := copy(p, a.now.b)
	a.now.b = a.now.b[n:]
	return n, nil
}
