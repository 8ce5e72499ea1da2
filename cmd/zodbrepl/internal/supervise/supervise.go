// Package supervise lets a command exit although it waits for something that does not answer.
//
// SIGTERM and SIGINT end the context of the work. If the work does not return in time, or nobody reads its output, the
// process exits without it. That leaves what a crash leaves, which the next run completes.
//
// On Linux a process does not end while one of its threads waits in the kernel for a file system whose server is
// unresponsive, not even by SIGKILL. So where such a file system is mounted, the command runs in a child process. When
// the child has done its work, the parent exits with its code, even if the child cannot exit.
//
//	os.Exit(supervise.Run(os.Args, supervise.Options{Grace: 15 * time.Second, Failure: 1}, work))
package supervise

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Options say how a command is supervised.
type Options struct {
	// NoChild is for a service: its manager must see the process that does the work.
	NoChild bool
	Grace   time.Duration // that the work has after a signal
	Failure int           // the exit code when the work is abandoned
}

// Run returns the exit code of work, which it calls in this process, or in a child that is started with the same args
// and so reaches Run again. The work may still be running then, so the caller exits next.
func Run(args []string, o Options, work func(context.Context) int) int {
	// The signals stay caught: a second one must not change the exit code.
	ctx, _ := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	return run(ctx, args, o, work)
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
			if stalled++; !isFull(unix.Stdout) && !isFull(unix.Stderr) {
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
