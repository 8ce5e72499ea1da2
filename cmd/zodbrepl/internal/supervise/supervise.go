// Package supervise lets a command exit although it waits for something that does not answer.
//
// SIGTERM and SIGINT end the context of the work. If the work does not return in time, or nobody reads its output, the
// process exits without it. That leaves what a crash leaves, which the next run completes.
//
// On Linux a process does not end while one of its threads waits in the kernel for a file system whose server is
// unresponsive, not even by SIGKILL. So where such a file system is mounted, the command runs in a child process. When
// the child has done its work, the parent exits with its code, even if the child cannot exit. A service that is
// process 1 runs in a child too, and the parent reaps the orphans of hooks.
//
//	os.Exit(supervise.Run(os.Args, supervise.Options{Grace: 15 * time.Second, Failure: 1}, work))
package supervise

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"zodbrepl/cmd/zodbrepl/internal/logpipe"
)

// Options say how a command is supervised.
type Options struct {
	// NoChild is for a service: its manager must see the process that does the work.
	NoChild   bool
	IsService bool // it runs until it is stopped
	// IsUnattended gives up output rather than wait for a reader, or end with one.
	IsUnattended bool
	// OutlivesHangUp ignores SIGHUP, unless there is a terminal that may have sent it.
	OutlivesHangUp bool
	Grace          time.Duration // that the work has after a signal
	Failure        int           // the exit code when the work is abandoned, or its result is lost

	stdout, stderr io.Writer // Run sets them
}

// Work is a command, which returns its exit code.
type Work func(ctx context.Context, stdout, stderr io.Writer) int

// Run returns the exit code of work, which it calls in this process, or in a child that is started with the same args
// and so reaches Run again. The work may still be running then, so the caller exits next.
func Run(args []string, o Options, work Work) int {
	// The signals stay caught: a second one must not change the exit code.
	ctx, _ := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	if o.OutlivesHangUp && !term.IsTerminal(unix.Stdin) && !term.IsTerminal(unix.Stderr) {
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP) // the hooks would inherit signal.Ignore
	}
	o.stdout, o.stderr = os.Stdout, os.Stderr
	if o.IsUnattended {
		o.stdout, o.stderr = logpipe.Wrap(os.Stdout), logpipe.Wrap(os.Stderr)
	}

	code := run(ctx, args, o, func(ctx context.Context) int { return work(ctx, o.stdout, o.stderr) })
	if code == 0 && !o.IsService && logpipe.HasLost(o.stdout) {
		fmt.Fprintln(o.stderr, "zodbrepl: the work is done, but its result is incomplete, because nobody reads it")
		return o.Failure
	}
	return code
}

// After a signal, the output is checked each outputPoll. Nobody reads it if it is full stalledPolls times in a row.
const (
	outputPoll   = 100 * time.Millisecond
	stalledPolls = 20
)

// bounded returns the exit code of work, or abandons it after the end of ctx.
func (o Options) bounded(ctx context.Context, work func(context.Context) int) int {
	ended := make(chan int, 1)
	go func() { ended <- work(ctx) }()
	select {
	case code := <-ended:
		return code
	case <-ctx.Done():
	}
	for late, stalled := time.After(o.Grace), 0; stalled < stalledPolls; {
		select {
		case code := <-ended:
			return code
		case <-late:
			return o.abandon(fmt.Sprintf("process %d does not exit within %s: a file system, a device or another "+
				"program is unresponsive", os.Getpid(), o.Grace), "check the mounts of this host, then run")
		case <-time.After(outputPoll):
			if stalled++; o.IsUnattended || !isFull(unix.Stdout) && !isFull(unix.Stderr) {
				stalled = 0
			}
		}
	}
	return o.abandon("the output is incomplete, because nobody reads it", "run")
}

// abandon reports why the process exits without its work. The report may block too, so it is not awaited for long.
func (o Options) abandon(why, next string) int {
	written := make(chan struct{})
	go func() {
		defer close(written)
		fmt.Fprintf(os.Stderr, "zodbrepl: stopped by a signal; %s\n  no transaction and no backup was lost\n"+
			"  next: %s the command again\n", why, next)
	}()
	select {
	case <-written:
	case <-time.After(time.Second):
	}
	return o.Failure
}

// isFull reports whether a write to a descriptor would wait.
func isFull(fd int) bool {
	n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}, 0)
	return n == 0 && err == nil
}
