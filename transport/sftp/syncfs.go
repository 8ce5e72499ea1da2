package sftp

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/kernel"
)

// A syncfs makes many small files durable in a fraction of the time that an fsync for each takes. SFTP has none, but
// an account with a shell may run a command for it. That stays for all batches, as a shell may take long to begin. It
// reads a line for each syncfs, and answers it.
//
// zodbrepl syncfs proves that files are durable whose content was sent after its first answer: the kernel tells it of
// every error since it has opened the directory. sync -f opens it each time, and so misses an error of which another
// program was told before.
const (
	answerOpened  = "opened"  // by zodbrepl
	answerStarted = "started" // by the shell: there is only sync -f
	answerSynced  = "synced"
)

// shell runs the commands of a session.
type shell struct {
	begin  sync.Once
	in     io.Writer // of the command that stays; nil: there is none
	out    *bufio.Scanner
	proves atomic.Bool // it is zodbrepl
}

// open starts the command that stays, once. The one before it gets no input: where the account may only run another
// program, as with ForceCommand internal-sftp, that ends at once.
func (c *shell) open(s *session, dir string) {
	c.begin.Do(func() {
		in := c.start(s, "echo "+answerStarted)
		if in == nil {
			return
		}
		in.Close() // fails when the command has ended
		answer := c.hear()
		if answer == "" || s.slots.exhausted() { // it has ended, or the next command must wait for its channel
			for c.hear() != "" {
			}
			s.slots.leave()
		}
		if answer != answerStarted {
			return
		}
		dir = "'" + strings.ReplaceAll(dir, "'", `'\''`) + "'"
		in = c.start(s, "zodbrepl syncfs "+dir+" 2>/dev/null || { echo "+answerStarted+"; while read next; do "+
			"sync -f "+dir+" && echo "+answerSynced+" || exit; done; }")
		if in != nil {
			c.proves.Store(c.hear() == answerOpened)
			c.in = in
		}
	})
}

func (c *shell) start(s *session, command string) io.WriteCloser {
	r, w, err := s.further(s.conn.Start, command)
	if err != nil {
		return nil
	}
	c.out = bufio.NewScanner(r)
	return w
}

// hear returns the next answer, "" when the command has ended. A .bashrc may print text before.
func (c *shell) hear() string {
	for c.out.Scan() {
		if slices.Contains([]string{answerOpened, answerStarted, answerSynced}, c.out.Text()) {
			return c.out.Text()
		}
	}
	return ""
}

// sync asks for a syncfs, and reports whether it was done.
func (c *shell) sync(s *session, dir string) bool {
	if c.open(s, dir); c.in == nil {
		return false
	}
	_, err := io.WriteString(c.in, "\n")
	return err == nil && c.hear() == answerSynced
}

// ServeSyncfs is the command on the other host. It returns an error where a syncfs proves nothing, and when one fails.
func ServeSyncfs(dir string, in io.Reader, out io.Writer) error {
	f, err := durable.OpenDir(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	if !kernel.SyncsAll(f) {
		return fault.New(nil, "%s: syncfs does not report all errors on this file system", dir)
	}
	fmt.Fprintln(out, answerOpened)
	for lines := bufio.NewScanner(in); lines.Scan(); fmt.Fprintln(out, answerSynced) {
		if err := kernel.SyncAll(f); err != nil {
			return &os.PathError{Op: "syncfs", Path: dir, Err: err}
		}
	}
	return nil
}
