// Command zodbrepl replicates a ZODB Data.fs: incremental backups into a repository that repozo reads, a standby that
// can be promoted, and recovery of any moment.
//
// A command is a definition, an options struct with its flags, and a function; list.go is a small example. This
// package has the commands, which commands.go registers. They share the packages below internal/: app turns a command
// line into the options for each database and calls the function between the operator's hooks, and ui prints.
package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"runtime"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/daemon"
	"zodbrepl/cmd/zodbrepl/internal/journald"
	"zodbrepl/cmd/zodbrepl/internal/setup/worker"
	"zodbrepl/cmd/zodbrepl/internal/supervise"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/transport"
)

// The kernel gives a signal for the process to its first thread. That one only waits: were it in a call that never
// returns, as one to a silent file system, nobody would see the signal.
func init() { runtime.LockOSThread() }

// program is the work of the process. Tests add a review of its output.
var program = runUntil

// main runs the program under supervision, and ends the process with its exit code.
func main() {
	if os.Getenv("GOGC") == "" {
		daemon.CollectLater()
	}
	commit = buildCommit()
	ended := make(chan int)
	go func() {
		ended <- supervise.Run(os.Args, app.Supervision(os.Args), func(ctx context.Context, out, errs io.Writer) int {
			return program(ctx, os.Args, out, journald.Stderr(errs))
		})
	}()
	os.Exit(<-ended)
}

// runUntil returns the exit code. Only here an error becomes one. A signal ends ctx.
func runUntil(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	bare, err := app.BareSite()
	if err != nil {
		fmt.Fprintln(stderr, "zodbrepl:", err)
		return fault.ExitCode(err)
	}
	ctx = bare.Context(ctx)

	args = app.CommandFirst(args)
	switch c := app.CommandOf(args); {
	case c.OwnShortHelp != "":
		return runRepozo(ctx, args[2:], stdout, stderr)
	case c.Is.Has(app.PlugIn):
		return checkMain(ctx, args, stdout)
	}
	if len(args) == 3 && args[1] == "syncfs" { // not for people: ship runs it on the other host
		err := timeout.Do(ctx, timeout.Limit{}, func() error {
			return transport.ServeSyncfs(args[2], os.Stdin, stdout)
		})
		if err = fault.Stopped(ctx, err); err != nil {
			fmt.Fprintln(journald.At(stderr, slog.LevelError), "zodbrepl:", fault.Explain(err))
		}
		return fault.ExitCode(err)
	}
	if len(args) == 2 && args[1] == worker.Word { // not for people: init runs it as the user of a database
		return fault.ExitCode(worker.Serve(ctx, os.Stdin, stdout))
	}
	return fault.ExitCode(execute(ctx, args, stdout, stderr))
}

// execute runs a command line, and prints its error.
func execute(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	r, err := app.NewRequest(ctx, args, stdout, stderr)
	if err == nil && r.Command != nil {
		ctx = r.Context(ctx)
		err = r.UnlessUnclearAge(func() error { return r.Command.Run(ctx, r) })
	} else if r.IsService {
		err = asService(ctx, err)
	}
	return r.Fail(ctx, err)
}
