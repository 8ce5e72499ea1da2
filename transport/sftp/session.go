package sftp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pkg/sftp"

	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/transport/ssh"
)

// subsystem is the name of SFTP in sshd's configuration.
const subsystem = "sftp"

// session is an SFTP client on a connection. pkg/sftp waits without a limit; the session closes the connection when
// the peer is silent, which ends every call.
type session struct {
	timing ssh.Timing
	log    *slog.Logger
	conn   ssh.Conn
	client *sftp.Client
	// the extensions of the server
	posixRename, hardlink, fsync, statVFS bool

	in  *streams.Limiter
	out *streams.Limiter

	ctx    context.Context // done when the session is
	cancel context.CancelCauseFunc

	waiting  atomic.Int64 // calls that wait for an answer
	flushing atomic.Int64 // those of them that may take longer
	moved    atomic.Int64 // when a byte arrived or was sent last; Unix time in nanoseconds
	achieved atomic.Int64 // when a call ended last, or began while no other waited; the same
	talk     atomic.Int64 // bytes that arrived and were no content of a file
	listings atomic.Int32 // that are running
	named    atomic.Int64 // names of a history that arrived during them
	heard    atomic.Bool  // a byte arrived
	links    atomic.Bool  // a link that the server has confirmed was there
	dirs     sync.Map     // path -> *handle: the directories that were found or made
	making   sync.Map     // path -> *sync.Mutex: held while a directory is made
	slots    slots
	more     moreChannels
	places   *places
	extended extended
	batches  batches
	spares   spares

	roundTrip atomic.Int64 // the shortest so far, in nanoseconds
}

// openSession connects to the host and starts SFTP.
func openSession(ctx context.Context, h ssh.Host, o ssh.Options) (*session, error) {
	// No context ends the reading of ssh's files, which may be FIFOs or on a mount that hangs.
	conn, err := timeout.Get(ctx, timeout.Limit{}, func() (ssh.Conn, error) { return ssh.Dial(ctx, h, o) },
		ssh.Conn.Close)
	if err != nil {
		return nil, err
	}
	s := newSession(conn, o)
	limit := o.Timing.Handshake
	if o.Command != "" {
		limit += o.Timing.Dial // the command connects only now
	}
	timer := time.AfterFunc(limit, func() { s.kill(fmt.Errorf("SFTP did not start within %s", limit)) })
	defer timer.Stop()
	defer context.AfterFunc(ctx, func() { s.kill(ctx.Err()) })()
	go conn.KeepAlive(s.ctx, s.kill)
	r, w, err := conn.OpenSubsystem(subsystem)
	if err == nil {
		err = s.start(r, w)
	}
	switch {
	case err == nil:
		return s, nil
	case errors.As(err, new(*fault.Error)), s.dead() != nil, o.Command != "" && !s.heard.Load():
		return nil, conn.Explain(ctx, s.failed("starting SFTP", err))
	}
	// The login has succeeded: the built-in SSH is connected by now, and another command has brought an answer.
	err = notStarted(h, err)
	if conn.Alive() != nil {
		err = &endedAtStart{err}
	}
	s.kill(err)
	return nil, err
}

// endedAtStart is a connection that ended between the login and the start of SFTP. The line may have broken; or the
// host ends it each time, as sshd does when it refuses a ChrootDirectory.
type endedAtStart struct{ error }

func (e *endedAtStart) Unwrap() error { return e.error }

// notStarted is a host that lets the user in and then ends the session, or sends something else than SFTP. A new
// attempt would only log in once more.
func notStarted(h ssh.Host, cause error) error {
	return fault.New(nil, "%s accepts the login, but SFTP does not start there", h).Because(plain(cause)).
		Keeping("nothing was sent").
		Remedy("read the log of sshd on that host; common causes are a .bashrc that prints text, a ForceCommand " +
			"other than internal-sftp, and a ChrootDirectory that a user other than root owns or may write to")
}

func newSession(conn ssh.Conn, o ssh.Options) *session {
	s := &session{timing: o.Timing, conn: conn, places: newPlaces(), log: o.Log,
		slots:  slots{limit: channelLimit(conn), taken: 1},
		spares: spares{free: make(chan spare, spareFiles)},
		in:     streams.NewLimiter(o.LimitRate), out: streams.NewLimiter(o.LimitRate)}
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	s.touch()
	return s
}

// A listing may take maxListing bytes on the connection, some 300,000 names, and nameBytes more for each name of a
// backup or a log entry.
const (
	maxListing = 48 << 20
	nameBytes  = 256
)

// list returns the names in a directory. pkg/sftp collects them as long as the server sends more.
func (s *session) list(ctx context.Context, dir string) (infos []os.FileInfo, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s.listings.Add(1)
	defer s.listings.Add(-1)
	before, named := s.talk.Load(), s.named.Load()
	go func() {
		for clock.Sleep(ctx, 5*time.Millisecond) == nil {
			if size := s.talk.Load() - before; size > dirlimit.MaxRemote*nameBytes {
				cancel(dirlimit.TooLong(dir))
			} else if size > maxListing+(s.named.Load()-named)*nameBytes {
				cancel(fault.New(fault.Corrupt, "%s: the directory listing is too long: more than %d MiB", dir,
					maxListing>>20).Keeping("nothing was changed").
					Remedy("move the files that are not backups out of that directory: the limit is about 300,000"))
			}
		}
	}()
	err = s.ask(ctx, func() (err error) { infos, err = s.client.ReadDirContext(ctx, dir); return err })
	if endless, ok := errors.AsType[*fault.Error](context.Cause(ctx)); ok {
		return nil, endless
	}
	return infos, err
}

func (s *session) touch() { s.moved.Store(time.Now().UnixNano()) }

// kill ends the session and all calls that wait in it. The first cause is kept.
func (s *session) kill(cause error) {
	s.cancel(cause)
	s.conn.Close()
}

// dead returns the cause of the end of the session, nil while it runs.
func (s *session) dead() error {
	if s.ctx.Err() == nil {
		return nil
	}
	return context.Cause(s.ctx)
}

// failed ends a session that did not start, and returns the error.
func (s *session) failed(what string, err error) error {
	if cause := s.dead(); cause != nil {
		err = cause
	}
	s.kill(err)
	var explained *fault.Error
	if errors.As(err, &explained) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return &ssh.LineError{Err: fmt.Errorf("%s: %w", what, plain(err))}
}

// plain is ssh.Plain for errors of pkg/sftp too.
func plain(err error) error {
	if errors.Is(err, sftp.ErrSSHFxConnectionLost) {
		return ssh.ErrClosed
	}
	return ssh.Plain(err)
}

// packet is the size of reads and writes, in bytes. Every server accepts it, and pkg/sftp sends no larger ones.
const packet = 32 << 10

// start starts SFTP on the pipes.
func (s *session) start(r io.Reader, w io.WriteCloser) error {
	s.achieved.Store(time.Now().UnixNano())
	s.waiting.Add(1)
	defer s.waiting.Add(-1)
	go s.watchdog()
	c, err := sftp.NewClientPipe(pipeReader{s, r}, pipeWriter{s, w})
	if err != nil {
		return err
	}
	s.client = c
	has := func(name string) bool { _, ok := c.HasExtension(name); return ok }
	s.posixRename, s.hardlink = has("posix-rename@openssh.com"), has("hardlink@openssh.com")
	s.fsync, s.statVFS = has("fsync@openssh.com"), has("statvfs@openssh.com")
	go func() {
		_ = c.Wait()
		s.kill(ssh.ErrClosed)
	}()
	return nil
}

// watchdog ends the session when the peer owes an answer and no byte moves.
func (s *session) watchdog() {
	for clock.Sleep(s.ctx, max(s.timing.Stall/8, time.Millisecond)) == nil {
		limit := s.timing.Stall
		if s.flushing.Load() > 0 {
			limit = s.timing.Flush
		}
		switch {
		case s.waiting.Load() == 0:
		case time.Since(time.Unix(0, s.moved.Load())) > limit:
			s.kill(fmt.Errorf("timed out after %s without a response", limit))
		case time.Since(time.Unix(0, s.achieved.Load())) > s.timing.Flush:
			s.kill(fmt.Errorf("timed out after %s: data arrives, but no complete response", s.timing.Flush))
		}
	}
}

// ask runs one request, or several at once, and returns its error; a failure of the connection as a LineError. When
// ctx is done the request has the grace to end, then the connection is closed.
func (s *session) ask(ctx context.Context, request func() error) error {
	if s.waiting.Add(1) == 1 {
		s.touch()
		s.achieved.Store(time.Now().UnixNano())
	}
	defer func() {
		s.achieved.Store(time.Now().UnixNano())
		s.waiting.Add(-1)
	}()
	ended := make(chan struct{})
	defer close(ended)
	defer context.AfterFunc(ctx, func() {
		select {
		case <-time.After(s.timing.Grace):
			s.kill(ctx.Err())
		case <-ended:
		case <-s.ctx.Done():
		}
	})()
	return s.classify(request())
}

// askFor is ask for a request with a result.
func askFor[T any](ctx context.Context, s *session, request func() (T, error)) (result T, err error) {
	err = s.ask(ctx, func() (err error) { result, err = request(); return err })
	return result, err
}

// classify returns an answer of the server unchanged, and every other error as a LineError. io.EOF becomes a
// LineError: pkg/sftp returns it for the end of a file and for that of the connection, so a reader must distinguish
// them itself.
func (s *session) classify(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, sftp.ErrSSHFxConnectionLost), s.dead() != nil:
	case errors.As(err, new(*sftp.StatusError)), errors.Is(err, os.ErrNotExist), errors.Is(err, os.ErrPermission):
		return err
	}
	if cause := s.dead(); cause != nil {
		err = cause
	}
	return &ssh.LineError{Err: plain(err)}
}

// pipeReader reads from the connection, at the limited rate, and records that bytes moved.
type pipeReader struct {
	s *session
	r io.Reader
}

func (p pipeReader) Read(b []byte) (int, error) {
	n, err := p.r.Read(b[:p.s.in.Piece(len(b))])
	if n > 0 {
		p.s.heard.Store(true)
		if p.s.listings.Load() > 0 {
			if names := dirlimit.CountIn(b[:n]); names > 0 { // a long history may take longer than one response may
				p.s.named.Add(int64(names))
				p.s.achieved.Store(time.Now().UnixNano())
			}
		}
		p.s.talk.Add(int64(n))
		p.s.touch()
		if err := p.s.in.Wait(p.s.ctx, n); err != nil {
			return 0, err
		}
		p.s.touch()
	}
	return n, err
}

// pipeWriter writes to the connection, at the limited rate, and records that bytes moved.
type pipeWriter struct {
	s *session
	w io.WriteCloser
}

func (p pipeWriter) Write(b []byte) (n int, err error) {
	for n < len(b) && err == nil {
		piece := p.s.out.Piece(len(b) - n)
		if err = p.s.out.Wait(p.s.ctx, piece); err != nil {
			return n, err
		}
		p.s.touch()
		var m int
		m, err = p.w.Write(b[n : n+piece])
		n += m
		p.s.touch()
	}
	return n, err
}

func (p pipeWriter) Close() error { return p.w.Close() }

// end closes the session in order, or at once after the grace.
func (s *session) end() {
	timer := time.AfterFunc(s.timing.Grace, func() { s.kill(net.ErrClosed) })
	defer timer.Stop()
	s.removeSpares()
	s.client.Close()
	s.kill(net.ErrClosed)
}
