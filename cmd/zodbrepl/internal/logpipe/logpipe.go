// Package logpipe keeps the reader of a pipe from stopping the writer. A backup must go on while the program that
// collects its log hangs or has died, so it gives up lines instead:
//
//	stderr := logpipe.Wrap(os.Stderr)
//	fmt.Fprintln(stderr, "never fails, and never waits for long")
//
// While the reader keeps up, a write is complete when it returns. So the lines of two streams keep their order, and a
// kill loses none.
package logpipe

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// timeout is how long a write waits for the reader. Later ones do not wait, until the reader has taken that one.
const timeout = 2 * time.Second

// Wrap returns a writer for a pipe or a socket, and any other file as it is.
func Wrap(f *os.File) io.Writer {
	fi, err := f.Stat()
	if err != nil || fi.Mode()&(os.ModeNamedPipe|os.ModeSocket) == 0 {
		return f
	}
	// Go ends the process if it writes to a closed pipe through the descriptors 1 and 2, but not through others.
	fd, err := unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, 3)
	if err != nil {
		return f
	}
	return &writer{to: os.NewFile(uintptr(fd), f.Name())}
}

// HasLost reports whether w is a result of Wrap whose reader has not received all that was written.
func HasLost(w io.Writer) bool {
	p, ok := w.(*writer)
	if !ok {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.isStalled() || p.hasLost
}

type writer struct {
	to io.Writer

	mu      sync.Mutex
	pending chan error // of the write that the reader has not taken in time; nil: there is none
	dropped int        // the writes since the last one that was passed on
	hasLost bool
}

// Write implements io.Writer.
func (w *writer) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isStalled() {
		w.dropped++
		w.hasLost = true
		return len(p), nil
	}

	text := append(notice(w.dropped, p), p...)
	w.dropped = 0
	done := make(chan error, 1)
	go func() {
		_, err := w.to.Write(text)
		done <- err
	}()
	select {
	case err := <-done:
		w.hasLost = w.hasLost || err != nil
	case <-time.After(timeout):
		w.pending = done
	}
	return len(p), nil
}

func (w *writer) isStalled() bool {
	select {
	case err := <-w.pending:
		w.hasLost = w.hasLost || err != nil
		w.pending = nil
	default:
	}
	return w.pending != nil
}

// notice returns the line that marks a gap, in JSON if the next message is. A priority for the journal may precede it.
func notice(dropped int, next []byte) []byte {
	if dropped == 0 {
		return nil
	}
	text := fmt.Sprintf("nobody has read this output for a while; messages dropped: %d", dropped)
	if bytes.HasPrefix(bytes.TrimLeft(next, "<01234567>"), []byte("{")) {
		return fmt.Appendf(nil, `{"time":%q,"level":"WARN","msg":%q}`+"\n", time.Now().Format(time.RFC3339), text)
	}
	return []byte("zodbrepl: " + text + "\n")
}
