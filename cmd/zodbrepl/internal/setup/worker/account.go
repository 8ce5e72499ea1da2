// Package worker does the work of init that belongs to the user of a database. Only a process of that user has his
// access keys, his SSH keys and his rights on a file server, and so shows what the service will be able to do.
//
// [Account.Output] runs a command of this program. [Survey], [Newest], [Trial] and [TestAlerts] are no commands: each
// starts a child that calls [Serve], gets its request on standard input, and answers with lines of JSON. Secrets reach
// a child through pipes, never through its command line or a file.
package worker

import (
	"context"
	"io"
	"os"
	"os/exec"
	"os/user"
	"slices"
	"strconv"
	"sync"
	"syscall"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/sys/kernel"
	"zodbrepl/internal/sys/nodename"
)

// KeyPath is the path by which a child reads the key that it was handed.
const KeyPath = "/dev/fd/3"

// Account is the user as whom children run. The zero value is the user of this process.
type Account struct {
	Owner *app.Owner
	Env   []string // added to the environment of that user
}

func (a Account) isOther() bool { return a.Owner != nil && a.Owner.IsImpersonated() }

// Name returns the name of the user, or else his number.
func (a Account) Name() string {
	if a.isOther() {
		return a.Owner.Name
	}
	id := strconv.Itoa(os.Geteuid())
	if u, err := user.LookupId(id); err == nil {
		return u.Username
	}
	return id
}

// Output runs a command of this program, and returns its standard output. The child can read key, unless that is nil,
// at KeyPath. stderr may be nil.
func (a Account) Output(ctx context.Context, key []byte, stderr io.Writer, words ...string) ([]byte, error) {
	if stderr != nil {
		stderr = struct{ io.Writer }{stderr} // through a pipe: the other user must not get root's terminal
	}
	return a.output(ctx, key, stderr, words...)
}

// OutputWithBars is Output for a command that shows its progress, if the console does. The child then gets a terminal
// of its own, from which it cannot read what the person types.
func (a Account) OutputWithBars(ctx context.Context, key []byte, out *ui.Console, words ...string) ([]byte, error) {
	columns, rows, hasBars := out.BarsSize()
	if !hasBars {
		return a.Output(ctx, key, out.Stderr, words...)
	}
	screen, tty, err := kernel.OpenTerminal(columns, rows)
	if err != nil { // the command works without bars
		return a.Output(ctx, key, out.Stderr, words...)
	}
	defer screen.Close()

	var copying sync.WaitGroup
	copying.Go(func() {
		_, _ = io.Copy(out.Stderr, screen) // it ends with EIO when tty is closed
		_, _ = io.Copy(io.Discard, screen) // a console that is gone must not block the child
	})
	defer copying.Wait()
	defer tty.Close()
	return a.output(ctx, key, tty, words...)
}

func (a Account) output(ctx context.Context, key []byte, stderr io.Writer, words ...string) ([]byte, error) {
	cmd, closeKey, err := a.command(ctx, key, words...)
	if err != nil {
		return nil, err
	}
	defer closeKey()

	cmd.Stderr = stderr
	return cmd.Output()
}

func (a Account) command(ctx context.Context, key []byte, words ...string) (_ *exec.Cmd, closeKey func(), _ error) {
	cmd := exec.CommandContext(ctx, "/proc/self/exe", words...)
	cmd.Args[0] = "zodbrepl"
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.Env = os.Environ()
	if a.isOther() {
		// A session of its own keeps that account away from root's terminal.
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: a.Owner.Credential(), Setsid: true}
		cmd.Dir, cmd.Env = "/", a.Owner.Environment()
	}
	cmd.Env = slices.Concat(cmd.Env, nodename.Variables(ctx), a.Env)
	if key == nil {
		return cmd, func() {}, nil
	}

	r, w, err := os.Pipe()
	if err != nil {
		return nil, nil, err
	}
	go func() {
		_, _ = w.Write(key) // the child reports a key that is incomplete
		w.Close()
	}()
	cmd.ExtraFiles = []*os.File{r}
	return cmd, func() { r.Close() }, nil
}
