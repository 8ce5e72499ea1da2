package ssh

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/internal/fault"
)

// commandConn is a connection that Options.Command carries: one process, which runs ssh, for the one subsystem.
type commandConn struct {
	Options
	host Host

	mu     sync.Mutex // guards the fields below while the process starts
	closed bool
	cmd    *exec.Cmd // nil until it has started
	stderr tail
	ended  chan struct{} // closed when the process has ended
	in     io.Closer
	out    io.Closer
}

// OpenSubsystem implements Conn.
func (c *commandConn) OpenSubsystem(name string) (io.Reader, io.WriteCloser, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.closed:
		return nil, nil, ErrClosed
	case c.cmd != nil:
		return nil, nil, errors.New("a command can carry only one subsystem")
	}
	// The shell splits the operator's words, with their quotes, and appends ours.
	args := append([]string{"-c", "exec " + c.Command + ` "$@"`, "sh"}, c.arguments(name)...)
	cmd := exec.Command("/bin/sh", args...)
	// A process group of its own: Ctrl-C at the terminal reaches zodbrepl alone, and the kill in Close reaches every
	// process that ssh started.
	cmd.SysProcAttr = &unix.SysProcAttr{Setpgid: true}
	cmd.Stderr = &c.stderr
	// When ssh has ended, a process that it left behind and that holds the pipe does not delay Wait for longer.
	cmd.WaitDelay = time.Second
	w, err1 := cmd.StdinPipe()
	r, childOut, err2 := os.Pipe()
	if err := errors.Join(err1, err2); err != nil {
		return nil, nil, err
	}
	cmd.Stdout = childOut
	err := cmd.Start()
	childOut.Close()
	if err != nil {
		r.Close()
		return nil, nil, badCommand(err)
	}
	c.cmd, c.in, c.out, c.ended = cmd, w, r, make(chan struct{})
	go func() {
		_ = cmd.Wait()
		close(c.ended)
	}()
	return r, w, nil
}

// Start implements Conn.
func (c *commandConn) Start(string) (io.Reader, io.WriteCloser, error) {
	return nil, nil, errors.ErrUnsupported
}

// arguments returns the arguments for ssh that follow the operator's own.
func (c *commandConn) arguments(subsystem string) []string {
	seconds := func(d time.Duration) int { return max(1, int(d.Seconds())) }
	args := []string{"-oBatchMode=yes", fmt.Sprintf("-oConnectTimeout=%d", seconds(c.Timing.Dial)),
		fmt.Sprintf("-oServerAliveInterval=%d", seconds(c.Timing.Alive)), "-oServerAliveCountMax=2"}
	if c.AcceptNew {
		args = append(args, "-oStrictHostKeyChecking=accept-new")
	}
	if c.host.Port != "" {
		args = append(args, "-p", c.host.Port)
	}
	if c.host.User != "" {
		args = append(args, "-l", c.host.User)
	}
	return append(args, "-s", "--", c.host.Name, subsystem)
}

// Alive implements Conn: ssh ends with 255 when it has lost the connection, else with the code of the other side.
func (c *commandConn) Alive() error {
	c.waitEnded()
	if c.exitCode() == 255 {
		return ErrClosed
	}
	return nil
}

// KeepAlive implements Conn.
func (c *commandConn) KeepAlive(context.Context, func(error)) {}

// Close implements Conn. The process has the grace to end by itself.
func (c *commandConn) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || c.cmd == nil {
		c.closed = true
		return
	}
	c.closed = true
	go func() {
		c.waitEnded()
		_ = unix.Kill(-c.cmd.Process.Pid, unix.SIGKILL)
	}()
	c.in.Close()
	c.out.Close()
}

// waitEnded waits for the end of the process, for the grace at most.
func (c *commandConn) waitEnded() {
	select {
	case <-c.ended:
	case <-time.After(c.Timing.Grace):
	}
}

// sshMessages are texts of ssh on stderr, in lower case, with the remedy. A text and an exit code are all that ssh
// leaves of its reason.
var sshMessages = []struct{ text, remedy string }{
	{"host identification has changed",
		"another host may have answered; check the line of known_hosts that the message of ssh above gives"},
	{"host key verification failed", "verify the host key, then run the command once with --accept-new-host-key"},
	{"permission denied", "if the host does not have the public key: add it to authorized_keys there\n" +
		"if the private key is encrypted: load it into the agent with ssh-add"},
	{"could not resolve hostname", "check the name of the host"},
	{"subsystem request failed", "sshd_config there needs: Subsystem sftp internal-sftp"},
	{"bad configuration", "correct the configuration of ssh"},
}

// Explain implements Conn: it reads the messages of ssh.
func (c *commandConn) Explain(ctx context.Context, cause error) error {
	if c.cmd == nil {
		return cause
	}
	c.waitEnded()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	said := c.stderr.String()
	if code := c.exitCode(); code == 126 || code == 127 { // the shell's, which may say "Permission denied", too
		return badCommand(errors.New(cmp.Or(said, fmt.Sprintf("the shell exited with code %d", code))))
	}
	lower := strings.ToLower(said)
	for _, m := range sshMessages {
		if strings.Contains(lower, m.text) {
			return unsent("ssh could not connect").Because(errors.New(said)).Remedy("%s", fault.Text(m.remedy))
		}
	}
	if said != "" {
		return &LineError{Err: fmt.Errorf("%w: %s", Plain(errors.Unwrap(cause)), said)}
	}
	return cause
}

// exitCode returns the exit code of the process, -1 while it runs.
func (c *commandConn) exitCode() int {
	select {
	case <-c.ended:
		return c.cmd.ProcessState.ExitCode()
	default:
		return -1
	}
}

// tail keeps the end of the bytes that are written to it.
type tail struct {
	mu sync.Mutex
	b  []byte
}

const tailSize = 2 << 10

func (t *tail) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.b = append(t.b, p...)
	t.b = t.b[max(0, len(t.b)-tailSize):]
	return len(p), nil
}

// String returns the bytes as one line.
func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(bytes.Join(bytes.Fields(t.b), []byte(" ")))
}
