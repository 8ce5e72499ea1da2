package sftp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"sync/atomic"
	"time"

	"github.com/pkg/sftp"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/durable"
)

// checkpoint is the number of bytes after which the received ones are made durable, so that they need not be compared
// again after a broken connection. It also keeps the last fsync short.
const checkpoint = 64 << 20

// Put implements backend.Place. Many writes are under way at once and the server may do them in any order. So
// after a broken connection, or after this process or the server died, the temporary file may have holes, or zeros
// where a power failure lost bytes that were not durable. Put trusts none of it: it reads the existing bytes back,
// compares them with content up to the first difference, and truncates the file there. It does not read back the
// bytes that the same call has sent and the server has made durable since. After a failed fsync or close
// it removes the file.
//
// Only Publish and Replace give the file its name, after all writes were answered, the size was checked and, where the
// server can, the file was made durable.
func (t *Target) Put(ctx context.Context, name string, content io.ReaderAt, size int64,
	progress backend.Progress) (int64, error) {
	p := &put{t: t, name: name, content: content, size: size, progress: progress}
	err := t.withRetries(ctx, func(s *session, _ int, progressed *atomic.Int64) error {
		p.progressed = progressed
		err := p.attempt(ctx, s)
		return cmp.Or(unlessRefused(p.discard(ctx, s)), err)
	})
	var local *contentError
	if errors.Is(err, fs.ErrNotExist) && !errors.As(err, &local) { // of a new file, so the directory is missing
		return p.sent, t.explainDir(err)
	}
	return p.sent, t.explain(ctx, err)
}

// put is one call of Put, perhaps over several connections.
type put struct {
	t          *Target
	name       string
	content    io.ReaderAt
	size       int64
	progress   backend.Progress
	progressed *atomic.Int64 // when something was achieved last; Unix time in nanoseconds

	sent     int64 // bytes that were sent, perhaps some twice
	safe     int64 // the bytes before it are right and durable; bytes that were only read back may not be durable
	reported int64 // to progress
	spoiled  bool  // the server has failed to store the file: what it reads back may be only in its memory
}

// stored returns the answer to an fsync or a close, and records a failure.
func (p *put) stored(answer error) error {
	if answer == nil || isLineError(answer) {
		return answer
	}
	p.spoiled = true
	return fault.New(nil, "%s: the server failed to write %s to its disk", p.t, p.name).Because(answer).
		Keeping("the increments there are unchanged; the file will be sent again from its beginning").
		Remedy("check the disk of the server: whether it is full, the quota, and the kernel log for I/O errors")
}

// discard removes the file if it is spoiled, so that no Put resumes it. A truncation could hit a published file.
func (p *put) discard(ctx context.Context, s *session) error {
	if !p.spoiled {
		return nil
	}
	err := s.remove(ctx, p.t.temp(p.name))
	p.spoiled, p.safe = err != nil, 0
	return err
}

// contentError is an error of the content that is sent, not of the server.
type contentError struct{ err error }

func (e *contentError) Error() string { return e.err.Error() }
func (e *contentError) Unwrap() error { return e.err }

func (p *put) attempt(ctx context.Context, s *session) error {
	if err := p.discard(ctx, s); err != nil { // the connection broke before that was done
		return err
	}
	f, there, err := p.t.openOrMake(ctx, s, p.name+durable.TempSuffix)
	if err != nil {
		return err
	}
	defer func() {
		if f != nil {
			s.release(f)
		}
	}()
	if there < p.safe {
		p.safe = 0 // another process has truncated it
	}
	done := p.safe
	if there > done {
		if done, err = p.compare(ctx, s, f, done, min(there, p.size)); err != nil {
			return err
		}
	}
	if there > done {
		if err := s.ask(ctx, func() error { return f.Truncate(done) }); err != nil {
			return err
		}
	}
	if err := p.send(ctx, s, f, done); err != nil {
		return err
	}
	err = together(func() error { return p.stored(p.t.syncFile(ctx, s, f)) },
		func() error { return s.setMode(ctx, f) })
	if err != nil {
		return err
	}
	fi, err := askFor(ctx, s, f.Stat)
	if err != nil {
		return err
	}
	if fi.Size() != p.size {
		return fmt.Errorf("%s: %d bytes arrived, expected %d", p.t.temp(p.name), fi.Size(), p.size)
	}
	closing := f
	f = nil
	if err := p.stored(s.ask(ctx, closing.Close)); err != nil {
		return err
	}
	p.t.puts.Store(p.name, fi)
	return nil
}

// openOrMake opens a file for writing, and makes it and its directory when they are missing. It returns the size. SFTP
// cannot refuse to follow a link in the same step, so a new file is created exclusively.
func (t *Target) openOrMake(ctx context.Context, s *session, name string) (f *sftp.File, size int64, err error) {
	dir := path.Dir(name)
	for range 2 {
		if err := t.makeDir(ctx, s, dir); err != nil {
			return nil, 0, err
		}
		asked := time.Now()
		f, err = s.open(ctx, t.at(name), os.O_RDWR|os.O_CREATE|os.O_EXCL)
		s.answered(asked)
		if err == nil || isLineError(err) {
			return f, 0, err
		}
		if errors.Is(err, fs.ErrNotExist) {
			s.dirs.Delete(t.at(dir)) // it was removed since this connection found it
			continue
		}
		f, size, there := t.openSized(ctx, s, name)
		if !errors.Is(there, fs.ErrNotExist) {
			return f, size, there
		} // it was renamed since it was in the way, or cannot be made
	}
	return nil, 0, err
}

// openSized opens a file that exists for writing, and returns its size.
func (t *Target) openSized(ctx context.Context, s *session, name string) (*sftp.File, int64, error) {
	f, fi, err := t.openFile(ctx, s, name, os.O_RDWR)
	if err != nil {
		return nil, 0, err
	}
	return f, fi.Size(), nil
}

// compare returns the offset of the first byte that differs from content, from off to end; end when none differs.
func (p *put) compare(ctx context.Context, s *session, f *sftp.File, off, end int64) (int64, error) {
	a := newReadAhead(ctx, s, f, off, end)
	defer a.stop()
	same := &streams.Comparer{With: p.content, Pos: off, End: end}
	progressed := func(int64) { p.progressed.Store(time.Now().UnixNano()) }
	err := same.Compare(&streams.Meter{Ctx: ctx, R: a, Report: progressed})
	switch {
	case same.Err != nil:
		return 0, &contentError{fmt.Errorf("comparing %s with %s: %w", p.t.temp(p.name), p.name, err)}
	case err != nil && err != io.ErrUnexpectedEOF: // another process may have truncated the file
		return 0, err
	}
	return same.Pos, nil
}

// report reports progress, which must grow, also over several attempts.
func (p *put) report(done int64) {
	if p.progress != nil && done > p.reported {
		p.reported = done
		p.progress(done, p.size)
	}
}
